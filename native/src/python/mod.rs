//! Python bindings that make up the `backstay._native` extension module. The type stubs are in
//! `src/backstay/_native.pyi`.

use pyo3::prelude::*;

mod backups;
mod buffers;
mod builder;
mod call_tuples;
mod callbacks;
mod descriptors;
mod dual_sha256;
mod entry;
mod events;
mod heads;
mod inspection;
pub mod journal;
mod key_versions;
mod kubernetes_update;
mod last_changes;
mod leaves;
mod mmap_guard;
mod notices;
mod objects;
mod offsets;
mod options;
mod points;
mod record;
mod replies;
mod segments;
mod sorters;
mod store_thread;
mod tables;
mod tls;
mod value_cipher;
mod wire;

/// Native code for the performance-critical parts of backstay, many of which run without the GIL. Access it through
/// `backstay.runtime.native`, which checks whether the extension is available.
#[pymodule]
mod _native {
    #[pymodule_export]
    use super::backups::RecordRows;
    #[pymodule_export]
    use super::builder::PageWriter;
    #[pymodule_export]
    use super::dual_sha256::PagesDigests;
    #[pymodule_export]
    use super::entry::{encode_entry, encode_put};
    #[pymodule_export]
    use super::events::encode_events;
    #[pymodule_export]
    use super::heads::{read_leaf_elements, read_leaf_heads};
    #[pymodule_export]
    use super::inspection::StorePass;
    #[pymodule_export]
    use super::journal::{LogWriter, Watermark};
    #[pymodule_export]
    use super::key_versions::KeyVersions;
    #[pymodule_export]
    use super::kubernetes_update::recognise_update;
    #[pymodule_export]
    use super::last_changes::LastChanges;
    #[pymodule_export]
    use super::leaves::encode_record_leaves;
    #[pymodule_export]
    use super::mmap_guard::MappedPages;
    #[pymodule_export]
    use super::objects::MessageDecoder;
    #[pymodule_export]
    use super::offsets::{NewestRecords, find_all};
    #[pymodule_export]
    use super::points::{PointMerger, SortedRecords};
    #[pymodule_export]
    use super::record::{encode_found, find_record, find_records, record_sizes};
    #[pymodule_export]
    use super::tables::{live_keys, newest_of, prefetch_records};
    #[pymodule_export]
    use super::tls::PyTlsConfig;
    #[pymodule_export]
    use super::value_cipher::ValueCipher;
    #[pymodule_export]
    use super::wire::Wire;
}
