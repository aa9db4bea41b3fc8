//! Caches short strings that recur across objects, such as timestamps and the names of fields, field managers and
//! conditions.

use std::array;

use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::bbolt::Unusual;

const LONGEST: usize = 31;
const PLACE_BITS: u32 = 10;

/// A short string packed into four words, with its length in the last word, so that it can be compared in four
/// operations.
type Short = [u64; 4];

/// A direct-mapped string cache. A string's hash determines its slot, and a new string evicts the previous occupant.
pub struct Texts {
    places: Vec<Option<(Short, Py<PyString>)>>,
}

impl Default for Texts {
    fn default() -> Self {
        Self {
            places: (0..1 << PLACE_BITS).map(|_| None).collect(),
        }
    }
}

impl Texts {
    /// Converts `text` to a Python string, reusing a cached string if possible. Returns `Unusual` if the text is not
    /// valid UTF-8.
    pub fn text<'py>(
        &mut self,
        py: Python<'py>,
        text: &[u8],
    ) -> Result<Bound<'py, PyString>, Unusual> {
        if text.len() > LONGEST {
            return PyString::from_bytes(py, text).or(Err(Unusual));
        }
        let short = packed(text);
        let place = &mut self.places[place_of(&short)];
        match place {
            Some((known, found)) if *known == short => Ok(found.bind(py).clone()),
            _ => {
                let found = PyString::from_bytes(py, text).or(Err(Unusual))?;
                *place = Some((short, found.clone().unbind()));
                Ok(found)
            }
        }
    }
}

fn packed(text: &[u8]) -> Short {
    let mut bytes = [0; 32];
    bytes[..text.len()].copy_from_slice(text);
    bytes[LONGEST] = text.len() as u8;
    array::from_fn(|word| u64::from_le_bytes(array::from_fn(|byte| bytes[8 * word + byte])))
}

fn place_of(short: &Short) -> usize {
    let mixed = short.iter().fold(0, |mixed: u64, word| {
        (mixed.rotate_left(5) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    });
    (mixed >> (64 - PLACE_BITS)) as usize
}
