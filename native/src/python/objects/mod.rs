//! Converts typed messages of Kubernetes to Python objects, by the plans of `kube/decode/plan.py`.
//!
//! The Python twin is `kube/decode/message.py`: it reads every message that is damaged, or has something that the plans do not
//! cover. `plan` describes how to read a message, `decoder` reads one, `json` reads JSON in it, and `texts` caches repeated
//! strings.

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
/// The end of the envelope around an object: no encoding and no content type, as every API server writes it.
const ENVELOPE_END: &[u8] = b"\x1a\x00\x22\x00";
const MOST_TYPES: usize = 2000;

/// Reads messages by their plans, which are numbered from 0 on.
#[pyclass]
#[derive(Default)]
pub struct MessageDecoder {
    plans: Vec<Plan>,
    /// The plans of whole objects, by the first bytes of their values.
    types: HashMap<Vec<u8>, usize>,
    texts: Mutex<Texts>,
}

#[pymethods]
impl MessageDecoder {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    /// Returns the number of a new, empty plan. `fill` completes it later, because a type may contain itself.
    fn reserve(&mut self) -> usize {
        self.plans.push(Plan::default());
        self.plans.len() - 1
    }

    /// Completes a plan.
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

    /// Uses `plan` for values that begin with `head`, which ends with their type.
    fn remember(&mut self, head: Vec<u8>, plan: usize) {
        if self.types.len() < MOST_TYPES {
            self.types.insert(head, plan);
        }
    }

    /// The object in a stored value; None if its type is not registered yet, or if the Python twin has to read it.
    fn value<'py>(&self, value: &Bound<'py, PyBytes>) -> PyResult<Option<Bound<'py, PyAny>>> {
        match self.object_in(value.as_bytes()) {
            Some((plan, object)) => self.message(value, object, plan),
            None => Ok(None),
        }
    }

    /// The JSON object of the message in data[start:end]; None if the Python twin has to read it.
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
    /// The plan and the bytes of an object in the API server's usual envelope.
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
        // While a Python function runs, another thread may use this decoder too. It then begins with an empty cache.
        let (mut ours, mut empty) = (self.texts.try_lock(), None);
        let texts = match &mut ours {
            Ok(texts) => &mut **texts,
            Err(_) => empty.insert(Texts::default()),
        };
        match Reading::new(&self.plans, data, texts).message(plan, message, 0) {
            Ok(found) => Ok(Some(found)),
            // If a conversion fails, the Python twin reports the reason; an interrupt is passed on.
            Err(Stop::Raised(problem)) if !problem.is_instance_of::<PyException>(data.py()) => {
                Err(problem)
            }
            Err(_) => Ok(None),
        }
    }
}
