//! Converts Kubernetes protobuf messages to Python objects, using the decoding plans from `kube/decode/plan.py`.
//!
//! The Python implementation in `kube/decode/message.py` handles messages that are corrupt or not covered by the plans.
//! The `plan` submodule describes how to decode a message type, `decoder` decodes a message, `json` parses embedded
//! JSON and `texts` caches repeated strings.

use std::collections::HashMap;
use std::sync::Mutex;

use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString};

use crate::kubernetes::{self, Fields};

mod decoder;
mod json;
mod plan;
mod texts;

use decoder::{Reading, Stop};
use plan::{Plan, StepOfPython};
use texts::Texts;

const OBJECT_TAG: u64 = 0x12;
/// The trailing bytes of the envelope around a stored object, as written by the API server: an empty content encoding
/// and an empty content type.
const ENVELOPE_END: &[u8] = b"\x1a\x00\x22\x00";
const MOST_TYPES: usize = 2000;

/// Decodes protobuf messages using decoding plans, which are numbered from 0.
#[pyclass]
#[derive(Default)]
pub struct MessageDecoder {
    plans: Vec<Plan>,
    /// The decoding plan for each top-level object type, indexed by the type header of the stored value.
    types: HashMap<Vec<u8>, usize>,
    texts: Mutex<Texts>,
}

#[pymethods]
impl MessageDecoder {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    /// Reserves an empty decoding plan and returns its index. The plan is populated later with `fill` because types can
    /// be recursive.
    fn reserve(&mut self) -> usize {
        self.plans.push(Plan::default());
        self.plans.len() - 1
    }

    /// Populates a decoding plan that was created with `reserve`.
    fn fill(
        &mut self,
        plan: usize,
        steps: Vec<StepOfPython>,
        template: Py<PyDict>,
        structs: Vec<(Py<PyString>, usize, bool)>,
        finish: Option<Py<PyAny>>,
    ) {
        self.plans[plan] = Plan::new(steps, template, structs, finish);
    }

    /// Registers `plan` for stored values that start with the type header `head`. Does nothing once `MOST_TYPES` types
    /// are registered.
    fn remember(&mut self, head: Vec<u8>, plan: usize) {
        if self.types.len() < MOST_TYPES {
            self.types.insert(head, plan);
        }
    }

    /// Decodes the object in a stored value. Returns `None` if its type has not been registered yet or if it requires
    /// the Python implementation.
    fn value<'py>(&self, value: &Bound<'py, PyBytes>) -> PyResult<Option<Bound<'py, PyAny>>> {
        match self.object_in(value.as_bytes()) {
            Some((plan, object)) => self.message(value, object, plan),
            None => Ok(None),
        }
    }

    /// Decodes the message in `data[start:end]` into its JSON representation. Returns `None` if the message requires
    /// the Python implementation.
    fn read<'py>(
        &self,
        data: &Bound<'py, PyBytes>,
        start: usize,
        end: usize,
        plan: usize,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        match data.as_bytes().get(start..end) {
            Some(message) => self.message(data, message, plan),
            None => Ok(None),
        }
    }
}

impl MessageDecoder {
    /// Unwraps an object from the API server's standard envelope and returns its decoding plan and bytes.
    fn object_in<'a>(&self, value: &'a [u8]) -> Option<(usize, &'a [u8])> {
        let head = kubernetes::type_head(value)?;
        let plan = *self.types.get(head)?;
        let mut fields = Fields::new(&value[head.len()..]);
        let is_object = fields.number() == Ok(OBJECT_TAG);
        let object = fields.bytes().ok()?;
        (is_object && fields.rest() == ENVELOPE_END).then_some((plan, object))
    }

    fn message<'py>(
        &self,
        data: &Bound<'py, PyBytes>,
        message: &[u8],
        plan: usize,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        // Another thread may use this decoder while a Python function is running. If the string cache is locked, use a
        // temporary empty cache.
        let (mut ours, mut empty) = (self.texts.try_lock(), None);
        let texts = match &mut ours {
            Ok(texts) => &mut **texts,
            Err(_) => empty.insert(Texts::default()),
        };
        match Reading::new(&self.plans, data, texts).message(plan, message, 0) {
            Ok(found) => Ok(Some(found)),
            // Propagate interrupts. For ordinary conversion errors, fall back to the Python implementation, which
            // reports the cause.
            Err(Stop::Raised(problem)) if !problem.is_instance_of::<PyException>(data.py()) => {
                Err(problem)
            }
            Err(_) => Ok(None),
        }
    }
}
