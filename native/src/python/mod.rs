//! The extension `backstay._native`: the Python bindings. `src/backstay/_native.pyi` has their types.

use pyo3::prelude::*;

mod backups;
mod buffers;
mod building;
mod callbacks;
mod descriptors;
mod entry;
mod events;
mod heads;
mod incoming;
mod inspection;
pub mod journal;
mod leaves;
mod mapped;
mod notices;
mod objects;
mod options;
mod places;
mod points;
mod record;
mod replies;
mod segments;
mod spilling;
mod store_thread;
mod tables;
mod tls;
mod two_digests;
mod update;
mod value_cipher;
mod wire;

/// The parts of backstay that run without Python's lock. Use them through `backstay.runtime.native`, which checks whether the
/// extension is available.
#[pymodule]
mod _native {
    #[pymodule_export]
    use super::backups::RecordRows;
    #[pymodule_export]
    use super::building::PageWriter;
    #[pymodule_export]
    use super::entry::{encode_entry, encode_put};
    #[pymodule_export]
    use super::events::encode_events;
    #[pymodule_export]
    use super::heads::read_leaf_heads;
    #[pymodule_export]
    use super::inspection::StorePass;
    #[pymodule_export]
    use super::journal::{Gate, LogWriter};
    #[pymodule_export]
    use super::leaves::encode_record_leaves;
    #[pymodule_export]
    use super::mapped::MappedPages;
    #[pymodule_export]
    use super::objects::MessageDecoder;
    #[pymodule_export]
    use super::places::{NewestRecords, find_all};
    #[pymodule_export]
    use super::points::{PointMerger, SortedRecords};
    #[pymodule_export]
    use super::record::{encode_found, find_record, find_records};
    #[pymodule_export]
    use super::tables::{newest_of, prefetch_records};
    #[pymodule_export]
    use super::tls::PyTlsConfig;
    #[pymodule_export]
    use super::two_digests::PagesDigests;
    #[pymodule_export]
    use super::update::recognise_update;
    #[pymodule_export]
    use super::value_cipher::ValueCipher;
    #[pymodule_export]
    use super::wire::Wire;
}
