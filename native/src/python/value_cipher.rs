//! Python bindings for `value_cipher`.

use super::replies::read_pair;
use crate::value_cipher;
use crate::wire::ROW;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};

/// Encrypts and decrypts values with a single encryption key. See the Python class `ValueCipher` for method
/// documentation.
#[pyclass(frozen, module = "backstay._native")]
pub struct ValueCipher(pub value_cipher::ValueCipher);

#[pymethods]
impl ValueCipher {
    #[new]
    fn new(label: &[u8], secret: &[u8], info: &[u8], tail: &[u8]) -> PyResult<Self> {
        let cipher = value_cipher::ValueCipher::new(label, secret, info, tail);
        let cipher = cipher.ok_or_else(|| PyValueError::new_err("the key has a wrong size"))?;
        Ok(Self(cipher))
    }

    #[getter]
    fn label<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.0.label)
    }

    fn seal<'py>(
        &self,
        py: Python<'py>,
        key: &[u8],
        value: &[u8],
    ) -> PyResult<Bound<'py, PyBytes>> {
        let sealed = self.0.seal(key, value);
        let sealed =
            sealed.ok_or_else(|| PyValueError::new_err("the system has no random bytes"))?;
        Ok(PyBytes::new(py, &sealed))
    }

    fn open<'py>(
        &self,
        py: Python<'py>,
        key: &[u8],
        sealed: &[u8],
    ) -> PyResult<Bound<'py, PyBytes>> {
        let value = self.0.open(key, sealed);
        let value =
            value.ok_or_else(|| PyValueError::new_err("the key does not open the value"))?;
        Ok(PyBytes::new(py, &value))
    }

    /// Decrypts the value of a `KeyValue` record and encodes the record as a range response row. Returns `None` if the
    /// value cannot be decrypted with this key.
    fn encode_opened<'py>(
        &self,
        py: Python<'py>,
        record: &Bound<'py, PyTuple>,
    ) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let item = read_pair(record)?;
        let mut row = Vec::with_capacity(item.field_length());
        let opened = self.0.write_opened(item, &mut row, ROW);
        Ok(opened.map(|()| PyBytes::new(py, &row)))
    }
}
