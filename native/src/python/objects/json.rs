//! Parses JSON as written by the API server into Python objects. Any other JSON is handled by
//! `kube/decode/text_json.py`.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList, PyString};

use super::texts::Texts;
use crate::bbolt::Unusual;

/// The maximum supported nesting depth. Kubernetes managed fields are at most a few dozen levels deep.
const DEEPEST: usize = 100;

/// Parses `text`, which must contain exactly one JSON value.
pub fn read<'py>(
    py: Python<'py>,
    text: &[u8],
    texts: &mut Texts,
) -> Result<Bound<'py, PyAny>, Unusual> {
    let mut reader = Reader {
        py,
        text,
        texts,
        at: 0,
    };
    let value = reader.value(0)?;
    match reader.next() {
        None => Ok(value),
        Some(_) => Err(Unusual),
    }
}

struct Reader<'a, 'py> {
    py: Python<'py>,
    text: &'a [u8],
    texts: &'a mut Texts,
    at: usize,
}

impl<'py> Reader<'_, 'py> {
    /// Consumes and returns the next non-whitespace byte.
    fn next(&mut self) -> Option<u8> {
        loop {
            let byte = *self.text.get(self.at)?;
            self.at += 1;
            if !matches!(byte, b' ' | b'\n' | b'\t' | b'\r') {
                return Some(byte);
            }
        }
    }

    fn value(&mut self, depth: usize) -> Result<Bound<'py, PyAny>, Unusual> {
        if depth > DEEPEST {
            return Err(Unusual);
        }
        match self.next().ok_or(Unusual)? {
            b'{' => self.object(depth),
            b'[' => self.list(depth),
            b'"' => Ok(self.string()?.into_any()),
            b't' => self.word(b"rue", true),
            b'f' => self.word(b"alse", false),
            b'n' => self.word(b"ull", None::<bool>),
            b'-' | b'0'..=b'9' => self.number(),
            _ => Err(Unusual),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Bound<'py, PyAny>, Unusual> {
        let found = PyDict::new(self.py);
        let mut next = self.next();
        if next == Some(b'}') {
            return Ok(found.into_any());
        }
        loop {
            if next != Some(b'"') {
                return Err(Unusual);
            }
            let name = self.string()?;
            if self.next() != Some(b':') {
                return Err(Unusual);
            }
            found
                .set_item(name, self.value(depth + 1)?)
                .or(Err(Unusual))?;
            match self.next() {
                Some(b',') => next = self.next(),
                Some(b'}') => return Ok(found.into_any()),
                _ => return Err(Unusual),
            }
        }
    }

    fn list(&mut self, depth: usize) -> Result<Bound<'py, PyAny>, Unusual> {
        let found = PyList::empty(self.py);
        if self.next() == Some(b']') {
            return Ok(found.into_any());
        }
        self.at -= 1;
        loop {
            found.append(self.value(depth + 1)?).or(Err(Unusual))?;
            match self.next() {
                Some(b',') => {}
                Some(b']') => return Ok(found.into_any()),
                _ => return Err(Unusual),
            }
        }
    }

    /// Parses a string whose opening quote has already been consumed.
    fn string(&mut self) -> Result<Bound<'py, PyString>, Unusual> {
        let start = self.at;
        let mut unescaped = Vec::new();
        let mut plain = start;
        loop {
            let byte = *self.text.get(self.at).ok_or(Unusual)?;
            match byte {
                b'"' => break,
                b'\\' => {
                    unescaped.extend_from_slice(&self.text[plain..self.at]);
                    unescaped.push(match self.text.get(self.at + 1) {
                        Some(&same @ (b'"' | b'\\' | b'/')) => same,
                        Some(b'n') => b'\n',
                        Some(b't') => b'\t',
                        Some(b'r') => b'\r',
                        _ => return Err(Unusual),
                    });
                    self.at += 2;
                    plain = self.at;
                }
                0..0x20 => return Err(Unusual),
                _ => self.at += 1,
            }
        }
        let rest = &self.text[plain..self.at];
        self.at += 1;
        let text = if plain == start {
            rest
        } else {
            unescaped.extend_from_slice(rest);
            &unescaped
        };
        self.texts.text(self.py, text)
    }

    fn word<T>(&mut self, rest: &[u8], value: T) -> Result<Bound<'py, PyAny>, Unusual>
    where
        T: IntoPyObjectExt<'py>,
    {
        if !self.text[self.at..].starts_with(rest) {
            return Err(Unusual);
        }
        self.at += rest.len();
        value.into_bound_py_any(self.py).or(Err(Unusual))
    }

    /// Parses an integer of up to 18 digits whose first byte has already been consumed.
    fn number(&mut self) -> Result<Bound<'py, PyAny>, Unusual> {
        let start = self.at - 1;
        let is_negative = self.text[start] == b'-';
        let digits = &self.text[start + usize::from(is_negative)..];
        let size = digits
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let is_whole = !matches!(digits.get(size), Some(b'.' | b'e' | b'E'));
        if !is_whole || size == 0 || size > 18 || (digits[0] == b'0' && size > 1) {
            return Err(Unusual);
        }
        let number = digits[..size]
            .iter()
            .fold(0, |number, digit| number * 10 + i64::from(digit - b'0'));
        self.at = start + usize::from(is_negative) + size;
        let number = if is_negative { -number } else { number };
        number.into_bound_py_any(self.py).or(Err(Unusual))
    }
}
