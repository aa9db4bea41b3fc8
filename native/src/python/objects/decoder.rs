//! Decodes a protobuf message field by field, following the decoding plan for its type. It then adds default values for
//! the fields that are absent from the stored message but appear in its JSON form.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt, PyList, PyString};

use super::json;
use super::plan::{Convert, Kind, Plan, Step};
use super::texts::Texts;
use crate::bbolt::Unusual;
use crate::kubernetes::{self, Fields, IntOrString};

const DEEPEST: usize = 64;
const MOST_MESSAGES: usize = 100_000;

/// The reason decoding stopped: either the message requires the Python implementation, or a Python function raised an
/// exception.
pub enum Stop {
    Unusual,
    Raised(PyErr),
}

impl From<Unusual> for Stop {
    fn from(_: Unusual) -> Self {
        Self::Unusual
    }
}

impl From<PyErr> for Stop {
    fn from(problem: PyErr) -> Self {
        Self::Raised(problem)
    }
}

/// The decoder state for one Kubernetes object and its nested messages.
pub struct Reading<'a, 'py> {
    plans: &'a [Plan],
    data: &'a Bound<'py, PyBytes>,
    texts: &'a mut Texts,
    left: usize,
}

impl<'a, 'py> Reading<'a, 'py> {
    /// Creates a decoder for the object stored in `data`.
    pub fn new(plans: &'a [Plan], data: &'a Bound<'py, PyBytes>, texts: &'a mut Texts) -> Self {
        Self {
            plans,
            data,
            texts,
            left: MOST_MESSAGES,
        }
    }

    /// Decodes `message`, a slice of the input data, into its JSON representation.
    pub fn message(
        &mut self,
        plan: usize,
        message: &[u8],
        depth: usize,
    ) -> Result<Bound<'py, PyAny>, Stop> {
        let found = self.fields(plan, message, depth)?;
        match &self.plans[plan].finish {
            Some(finish) => Ok(finish.bind(self.data.py()).call1((found,))?),
            None => Ok(found.into_any()),
        }
    }

    fn fields(
        &mut self,
        plan: usize,
        message: &[u8],
        depth: usize,
    ) -> Result<Bound<'py, PyDict>, Stop> {
        let (py, plans) = (self.data.py(), self.plans);
        let plan = plans.get(plan).ok_or(Stop::Unusual)?;
        self.left = self.left.checked_sub(1).ok_or(Stop::Unusual)?;
        if depth > DEEPEST {
            return Err(Stop::Unusual);
        }
        let out = plan
            .template
            .as_ref()
            .ok_or(Stop::Unusual)?
            .bind(py)
            .copy()?;
        let mut fields = Fields::new(message);
        while !fields.is_empty() {
            let step = plan.step(fields.number()?).ok_or(Stop::Unusual)?;
            let name = step.name.bind(py);
            match step.kind {
                Kind::Int { keeps_zero } => {
                    let number = fields.number()?;
                    if keeps_zero || number != 0 {
                        out.set_item(name, signed(number, step.number))?;
                    }
                }
                Kind::Bool { keeps_zero } => {
                    let number = fields.number()?;
                    if keeps_zero || number != 0 {
                        out.set_item(name, number != 0)?;
                    }
                }
                Kind::IntList => {
                    let number = fields.number()?;
                    self.append_number(&list(&out, name)?, number, step.number)?;
                }
                _ => {
                    let value = fields.bytes()?;
                    self.value(&out, step, name, value, depth)?;
                }
            }
        }
        for (name, inner, is_inline) in &plan.structs {
            let name = name.bind(py);
            if *is_inline {
                for (each, value) in self.fields(*inner, b"", depth + 1)? {
                    if !out.contains(&each)? {
                        out.set_item(each, value)?;
                    }
                }
            } else if !out.contains(name)? {
                out.set_item(name, self.message(*inner, b"", depth + 1)?)?;
            }
        }
        Ok(out)
    }

    fn value(
        &mut self,
        out: &Bound<'py, PyDict>,
        step: &Step,
        name: &Bound<'py, PyString>,
        value: &[u8],
        depth: usize,
    ) -> Result<(), Stop> {
        match step.kind {
            Kind::Text { keeps_empty } => {
                if keeps_empty || !value.is_empty() {
                    out.set_item(name, self.text(value)?)?;
                }
            }
            Kind::Message => out.set_item(name, self.message(step.number, value, depth + 1)?)?,
            Kind::MessageIfSet if value.is_empty() => {}
            Kind::MessageIfSet => {
                out.set_item(name, self.message(step.number, value, depth + 1)?)?
            }
            Kind::MessageList => {
                list(out, name)?.append(self.message(step.number, value, depth + 1)?)?
            }
            Kind::Inline => out.update(self.fields(step.number, value, depth + 1)?.as_mapping())?,
            Kind::TextList => list(out, name)?.append(self.text(value)?)?,
            Kind::Value { keeps_empty } => {
                let found = self.converted(&step.convert, value)?;
                // Keep the integer 0, but omit other empty values.
                if keeps_empty || found.is_truthy()? || found.is_exact_instance_of::<PyInt>() {
                    out.set_item(name, found)?;
                }
            }
            Kind::ValueList => list(out, name)?.append(self.converted(&step.convert, value)?)?,
            Kind::TextMap | Kind::ValueMap | Kind::MessageMap => {
                let (key, value) = entry(value)?;
                let value = match step.kind {
                    Kind::TextMap => self.text(value)?.into_any(),
                    Kind::MessageMap => self.message(step.number, value, depth + 1)?,
                    _ => self.converted(&step.convert, value)?,
                };
                let key = self.text(key)?;
                match out.get_item(name)? {
                    Some(found) if !found.is_none() => found
                        .cast::<PyDict>()
                        .map_err(PyErr::from)?
                        .set_item(key, value)?,
                    _ => {
                        let found = PyDict::new(self.data.py());
                        found.set_item(key, value)?;
                        out.set_item(name, found)?;
                    }
                }
            }
            Kind::Packed => {
                let (found, mut numbers) = (list(out, name)?, Fields::new(value));
                while !numbers.is_empty() {
                    let number = numbers.number()?;
                    self.append_number(&found, number, step.number)?;
                }
            }
            Kind::Int { .. } | Kind::Bool { .. } | Kind::IntList => return Err(Stop::Unusual),
        }
        Ok(())
    }

    fn append_number(&self, to: &Bound<'py, PyList>, number: u64, bits: usize) -> Result<(), Stop> {
        Ok(if bits == 1 {
            to.append(number != 0)
        } else {
            to.append(signed(number, bits))
        }?)
    }

    fn text(&mut self, value: &[u8]) -> Result<Bound<'py, PyString>, Stop> {
        Ok(self.texts.text(self.data.py(), value)?)
    }

    fn converted(&mut self, convert: &Convert, value: &[u8]) -> Result<Bound<'py, PyAny>, Stop> {
        let py = self.data.py();
        Ok(match convert {
            Convert::Text => self.text(value)?.into_any(),
            Convert::Quantity => self.text(kubernetes::quantity(value)?)?.into_any(),
            Convert::IntOrString => match kubernetes::int_or_string(value)? {
                IntOrString::Int(number) => {
                    number.into_pyobject(py).map_err(PyErr::from)?.into_any()
                }
                IntOrString::String(text) => self.text(text)?.into_any(),
            },
            Convert::Time { is_micro } => match kubernetes::time(value, *is_micro)? {
                Some(time) => self.text(time.as_bytes())?.into_any(),
                None => py.None().into_bound(py),
            },
            Convert::Json(call) => match kubernetes::raw(value)? {
                [] => py.None().into_bound(py),
                text => match json::read(py, text, self.texts) {
                    Ok(found) => found,
                    Err(Unusual) => self.call(call, value)?,
                },
            },
            Convert::Call(call) => self.call(call, value)?,
        })
    }

    fn call(&self, call: &Py<PyAny>, value: &[u8]) -> Result<Bound<'py, PyAny>, Stop> {
        // Pass the value to Python as offsets into `data`. A field that is absent from the stored message has an empty
        // default value that lies outside `data`, so pass an empty range for it.
        let data = self.data.as_bytes();
        let start = (value.as_ptr() as usize).wrapping_sub(data.as_ptr() as usize);
        let is_inside = !value.is_empty() && start <= data.len();
        let (start, end) = if is_inside {
            (start, start + value.len())
        } else {
            (0, 0)
        };
        Ok(call.bind(self.data.py()).call1((self.data, start, end))?)
    }
}

/// Returns the list for a repeated field, creating it if necessary.
fn list<'py>(
    out: &Bound<'py, PyDict>,
    name: &Bound<'py, PyString>,
) -> Result<Bound<'py, PyList>, Stop> {
    match out.get_item(name)? {
        Some(found) if !found.is_none() => Ok(found.cast_into::<PyList>().map_err(PyErr::from)?),
        _ => {
            let found = PyList::empty(out.py());
            out.set_item(name, &found)?;
            Ok(found)
        }
    }
}

/// Returns the key and value of a protobuf map entry. A missing key or value is returned as empty.
fn entry(data: &[u8]) -> Result<(&[u8], &[u8]), Unusual> {
    let (mut fields, mut key, mut value) = (Fields::new(data), &b""[..], &b""[..]);
    while !fields.is_empty() {
        match fields.number()? {
            0x0A => key = fields.bytes()?,
            0x12 => value = fields.bytes()?,
            _ => return Err(Unusual),
        }
    }
    Ok((key, value))
}

fn signed(number: u64, bits: usize) -> i64 {
    if bits == 32 {
        (number as i32).into()
    } else {
        number as i64
    }
}
