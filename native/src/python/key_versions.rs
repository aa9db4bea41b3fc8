//! Python bindings for `key_versions`.

use super::buffers::{bytes_of, content_of, copied};
use super::replies::read_pair;
use super::tables::records;
use crate::key_value::KeyValue;
use crate::key_versions;
use crate::packed_revision::unpack;
use crate::wire::ROW;
use pyo3::buffer::PyBuffer;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt};

/// An immutable table of the `create_revision` and `version` of each record in a database file.
#[pyclass(frozen, module = "backstay._native")]
pub struct KeyVersions(key_versions::KeyVersions);

#[pymethods]
impl KeyVersions {
    /// Creates an empty table.
    #[new]
    fn new() -> Self {
        Self(key_versions::KeyVersions::default())
    }

    /// Returns a copy of this table extended with the leaf `pages` of `file`, or `None` if a page has an unexpected
    /// format. Releases the GIL while reading.
    fn extended(
        &self,
        py: Python<'_>,
        file: PyBuffer<u8>,
        page_size: usize,
        pages: PyBuffer<u64>,
    ) -> Option<Self> {
        let (file, pages) = (bytes_of(&file), content_of(&pages));
        py.detach(|| self.0.extended(file, page_size, pages))
            .map(Self)
    }

    /// Encodes the rows of a keys-only range response, which have no values or leases. `keys` contains each row's key,
    /// and `packed` contains its packed revision.
    ///
    /// Every record must be either in the dictionary of in-memory records (`newer`), which is checked first, or in the
    /// database file.
    fn encode<'py>(
        &self,
        keys: Vec<Bound<'py, PyBytes>>,
        packed: Vec<Bound<'py, PyInt>>,
        newer: &Bound<'py, PyDict>,
    ) -> PyResult<Bound<'py, PyBytes>> {
        let mut encoded = Vec::new();
        for ((key, revision), in_memory) in keys.iter().zip(&packed).zip(records(&packed, newer)?) {
            let (modified, (create, version)) = match &in_memory {
                Some(record) => {
                    let item = read_pair(record)?;
                    (item.modified, (item.create, item.version))
                }
                None => {
                    let revision = revision.extract()?;
                    (unpack(revision).0 as i64, self.0.of(revision))
                }
            };
            let item = KeyValue {
                key: key.as_bytes(),
                create,
                modified,
                version,
                ..KeyValue::default()
            };
            item.write_field(&mut encoded, ROW);
        }
        copied(newer.py(), &encoded)
    }
}
