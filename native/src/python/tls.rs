//! Python bindings for the TLS configuration of a listener.

use crate::wire::{TlsConfig, TlsMaterial};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

/// The TLS configuration of a listener. The constructor raises `ValueError` if the configuration is not supported.
#[pyclass(frozen, name = "TlsConfig", module = "backstay._native")]
pub struct PyTlsConfig(pub TlsConfig);

#[pymethods]
impl PyTlsConfig {
    #[new]
    fn new(
        chain: Vec<u8>,
        key: Vec<u8>,
        authorities: Option<Vec<Vec<u8>>>,
        versions: (bool, bool),
        suites: Vec<String>,
    ) -> PyResult<Self> {
        let material = TlsMaterial {
            chain,
            key,
            authorities,
            versions,
            suites,
        };
        TlsConfig::new(material)
            .map(Self)
            .map_err(PyValueError::new_err)
    }
}
