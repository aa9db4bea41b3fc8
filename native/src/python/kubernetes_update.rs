//! Python bindings for `kubernetes_update`.

use crate::kubernetes_update;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

/// Parses a Kubernetes update transaction and returns its key, mod revision and value, and whether it reads the key on
/// a revision mismatch. Returns `None` for any other request body.
#[pyfunction]
pub fn recognise_update<'py>(
    py: Python<'py>,
    body: &[u8],
) -> Option<(Bound<'py, PyBytes>, u64, Bound<'py, PyBytes>, bool)> {
    let found = kubernetes_update::recognise(body)?;
    let (key, value) = (PyBytes::new(py, found.key), PyBytes::new(py, found.value));
    Some((key, found.mod_revision, value, found.reads))
}
