//! The decoding plans from `kube/decode/plan.py`, stored as tables that map each protobuf tag to a decoding step.

use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

/// Tags below this limit are looked up by direct indexing. Very few fields have a higher tag.
const QUICK_TAGS: usize = 512;

/// The way in which a field is decoded. The numeric codes are defined by `StepKind` in `plan.py`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Int { keeps_zero: bool },
    Bool { keeps_zero: bool },
    IntList,
    Text { keeps_empty: bool },
    Message,
    MessageList,
    TextList,
    TextMap,
    Value { keeps_empty: bool },
    ValueList,
    ValueMap,
    MessageMap,
    Inline,
    MessageIfSet,
    Packed,
}

impl Kind {
    fn from(number: u8) -> Option<Self> {
        Some(match number {
            0 | 1 => Self::Int {
                keeps_zero: number == 0,
            },
            2 | 3 => Self::Bool {
                keeps_zero: number == 2,
            },
            4 => Self::IntList,
            5 | 6 => Self::Text {
                keeps_empty: number == 5,
            },
            7 => Self::Message,
            8 => Self::MessageList,
            9 => Self::TextList,
            10 => Self::TextMap,
            11 | 12 => Self::Value {
                keeps_empty: number == 11,
            },
            13 => Self::ValueList,
            14 => Self::ValueMap,
            15 => Self::MessageMap,
            16 => Self::Inline,
            17 => Self::MessageIfSet,
            18 => Self::Packed,
            _ => return None, // Doubles are not supported because stored objects do not contain them.
        })
    }
}

/// The conversion applied to a field's value.
pub enum Convert {
    Text,
    Quantity,
    IntOrString,
    Time {
        is_micro: bool,
    },
    /// Embedded JSON that is included unchanged. The Python function is the fallback for JSON that the native parser
    /// does not support.
    Json(Py<PyAny>),
    /// A Python function that is called with the data and the start and end offsets of the value.
    Call(Py<PyAny>),
}

impl Convert {
    /// Selects how a value is converted. `number` is one of the conversion codes defined in `native_message.py`, and
    /// `call` is an optional Python function for the conversion.
    fn from(number: usize, call: Option<Py<PyAny>>) -> Self {
        match (call, number) {
            (Some(call), 5) => Self::Json(call),
            (Some(call), _) => Self::Call(call),
            (None, 1) => Self::Quantity,
            (None, 2) => Self::IntOrString,
            (None, 3 | 4) => Self::Time {
                is_micro: number == 4,
            },
            (None, _) => Self::Text,
        }
    }
}

/// The name and decoding instructions for one field.
pub struct Step {
    pub kind: Kind,
    pub name: Py<PyString>,
    /// The plan index for a message field, or the bit width for an integer field.
    pub number: usize,
    pub convert: Convert,
}

/// A decoding step as passed from Python: the tag, kind, name, a number (plan index, bit width or conversion code) and
/// an optional conversion function.
pub type StepOfPython = (u64, u8, Py<PyString>, usize, Option<Py<PyAny>>);

/// The decoding plan for one message type.
#[derive(Default)]
pub struct Plan {
    steps: Vec<Step>,
    quick: Vec<u16>,
    others: Vec<(u64, u16)>,
    /// The fields that are output even if the protobuf message is empty. This is `None` until the decoding plan has
    /// been populated.
    pub template: Option<Py<PyDict>>,
    /// The nested messages that appear in the output even if they are absent from the stored data. Each entry contains
    /// the field name, the index of the message's decoding plan, and whether its fields are inlined into the parent.
    pub structs: Vec<(Py<PyString>, usize, bool)>,
    /// A post-processing function for types that are represented by one of their fields instead of an object.
    pub finish: Option<Py<PyAny>>,
}

impl Plan {
    pub fn new(
        steps: Vec<StepOfPython>,
        template: Py<PyDict>,
        structs: Vec<(Py<PyString>, usize, bool)>,
        finish: Option<Py<PyAny>>,
    ) -> Self {
        let mut plan = Self {
            quick: vec![0; QUICK_TAGS],
            template: Some(template),
            structs,
            finish,
            ..Self::default()
        };
        for (tag, kind, name, number, call) in steps {
            let Some(kind) = Kind::from(kind) else {
                continue;
            };
            plan.steps.push(Step {
                kind,
                name,
                number,
                convert: Convert::from(number, call),
            });
            let place = plan.steps.len() as u16;
            match plan.quick.get_mut(tag as usize) {
                Some(quick) => *quick = place,
                None => plan.others.push((tag, place)),
            }
        }
        plan
    }

    /// Returns the decoding step for a tag, or `None` if the tag is unknown.
    pub fn step(&self, tag: u64) -> Option<&Step> {
        let place = match self.quick.get(tag as usize) {
            Some(&place) => place,
            None => self.others.iter().find(|(other, _)| *other == tag)?.1,
        };
        self.steps.get(usize::from(place).wrapping_sub(1))
    }
}
