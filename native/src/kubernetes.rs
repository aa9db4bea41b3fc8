//! Decodes Kubernetes protobuf messages field by field, including the types that have a special JSON representation,
//! such as timestamps.
//!
//! The Python implementation is in `src/backstay/kube/decode/`.

use crate::bbolt::Unusual;

/// A sequential, bounds-checked reader for the fields of a protobuf message.
#[derive(Clone, Copy)]
pub struct Fields<'a> {
    data: &'a [u8],
}

impl<'a> Fields<'a> {
    /// Creates a reader for the message in `data`.
    pub fn new(data: &'a [u8]) -> Self {
        Self { data }
    }

    /// Returns `true` if all fields have been read.
    pub fn is_empty(&self) -> bool {
        self.data.is_empty()
    }

    /// Returns the unread part of the message.
    pub fn rest(&self) -> &'a [u8] {
        self.data
    }

    /// Reads a varint of up to 64 bits.
    #[inline]
    pub fn number(&mut self) -> Result<u64, Unusual> {
        if let [byte @ ..0x80, rest @ ..] = self.data {
            self.data = rest;
            return Ok(u64::from(*byte));
        }
        self.long_number()
    }

    fn long_number(&mut self) -> Result<u64, Unusual> {
        let mut number = 0;
        for place in 0..10 {
            let (&byte, rest) = self.data.split_first().ok_or(Unusual)?;
            self.data = rest;
            if place == 9 && byte > 1 {
                return Err(Unusual);
            }
            number |= u64::from(byte & 0x7F) << (7 * place);
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(Unusual)
    }

    /// Reads a length-prefixed byte string.
    pub fn bytes(&mut self) -> Result<&'a [u8], Unusual> {
        let size = usize::try_from(self.number()?).or(Err(Unusual))?;
        let (bytes, rest) = self.data.split_at_checked(size).ok_or(Unusual)?;
        self.data = rest;
        Ok(bytes)
    }
}

/// Returns the header of a stored Kubernetes object, which consists of the `k8s\0` prefix, a tag and the
/// length-prefixed type information. Returns `None` if the value does not start with this header.
pub fn type_head(value: &[u8]) -> Option<&[u8]> {
    const BEFORE: &[u8] = b"k8s\0\x0a";
    match value.strip_prefix(BEFORE)? {
        [size @ ..0x80, ..] => value.get(..BEFORE.len() + 1 + usize::from(*size)),
        _ => None,
    }
}

/// Returns the content of a message whose only field is a string or bytes field with number 1.
pub fn raw(data: &[u8]) -> Result<&[u8], Unusual> {
    let mut fields = Fields::new(data);
    if fields.is_empty() {
        return Ok(b"");
    }
    if fields.number()? != 0x0A {
        return Err(Unusual);
    }
    let found = fields.bytes()?;
    if fields.is_empty() {
        Ok(found)
    } else {
        Err(Unusual)
    }
}

/// Returns the string form of a Kubernetes `Quantity`, or `0` if it is empty.
pub fn quantity(data: &[u8]) -> Result<&[u8], Unusual> {
    let text = raw(data)?;
    Ok(if text.is_empty() { b"0" } else { text })
}

/// The Kubernetes `IntOrString` type, used for values such as ports that can be either a number or a name.
pub enum IntOrString<'a> {
    /// An integer value.
    Int(i32),
    /// A string value.
    String(&'a [u8]),
}

/// Decodes an `IntOrString` message. Its first field indicates whether the value is an integer or a string.
pub fn int_or_string(data: &[u8]) -> Result<IntOrString<'_>, Unusual> {
    let (mut fields, mut kind, mut number, mut text) = (Fields::new(data), 0, 0, &b""[..]);
    while !fields.is_empty() {
        match fields.number()? {
            0x08 => kind = fields.number()?,
            0x10 => number = fields.number()?,
            0x1A => text = fields.bytes()?,
            _ => return Err(Unusual),
        }
    }
    Ok(if kind == 1 {
        IntOrString::String(text)
    } else {
        IntOrString::Int(number as i32)
    })
}

/// The Unix timestamp of Go's zero time, which is the start of year 1.
const ZERO_TIME: i64 = -62_135_596_800;
/// The Unix timestamp of the start of year 10000.
const FAR_TIME: i64 = 253_402_300_800;

/// A formatted timestamp, such as `2024-05-01T12:00:00Z`.
#[derive(Debug, PartialEq, Eq)]
pub struct PrintedTime {
    text: [u8; 27],
    size: usize,
}

impl PrintedTime {
    /// Returns the formatted timestamp as bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.text[..self.size]
    }

    /// Writes `number` as a zero-padded decimal of `digits` digits, ending at offset `end`.
    fn put(&mut self, mut number: i64, digits: usize, end: usize) {
        for place in self.text[end - digits..end].iter_mut().rev() {
            *place = b'0' + (number % 10) as u8;
            number /= 10;
        }
    }
}

/// Formats a protobuf timestamp, including microseconds if `is_micro` is set. Returns `None` for the zero time.
pub fn time(data: &[u8], is_micro: bool) -> Result<Option<PrintedTime>, Unusual> {
    let (mut fields, mut seconds, mut nanos) = (Fields::new(data), 0, 0);
    if fields.is_empty() {
        return Ok(None);
    }
    while !fields.is_empty() {
        match fields.number()? {
            0x08 => seconds = fields.number()? as i64,
            0x10 => nanos = fields.number()?,
            _ => return Err(Unusual),
        }
    }
    if seconds == ZERO_TIME && (nanos == 0 || !is_micro) {
        return Ok(None);
    }
    if !(ZERO_TIME..FAR_TIME).contains(&seconds) || nanos >= 1_000_000_000 {
        return Err(Unusual);
    }
    let (days, rest) = (seconds.div_euclid(86400), seconds.rem_euclid(86400));
    // Count in 400-year eras and start each year on 1 March so that the leap day is the last day of the year.
    let (era, day) = (
        (days + 719_468).div_euclid(146_097),
        (days + 719_468).rem_euclid(146_097),
    );
    let year = (day - day / 1460 + day / 36524 - day / 146_096) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    let day = day - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let year = year + era * 400 + i64::from(month <= 2);
    let (hour, minute, second) = (rest / 3600, rest % 3600 / 60, rest % 60);
    let mut printed = PrintedTime {
        text: *b"0000-00-00T00:00:00.000000Z",
        size: 27,
    };
    let parts = [
        (year, 4),
        (month, 7),
        (day, 10),
        (hour, 13),
        (minute, 16),
        (second, 19),
    ];
    for (number, end) in parts {
        printed.put(number, if end == 4 { 4 } else { 2 }, end);
    }
    if is_micro {
        printed.put(nanos as i64 / 1000, 6, 26);
    } else {
        (printed.text[19], printed.size) = (b'Z', 20);
    }
    Ok(Some(printed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_typed_value_begins_with_its_type() {
        let value = b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x02\x0a\x00";
        assert_eq!(type_head(value), Some(&value[..15]));
        assert_eq!(type_head(&value[..14]), None); // The value is truncated.
        assert_eq!(type_head(b"k8s\0\x0a\x80\x01"), None);
        assert_eq!(type_head(b"{\"kind\":\"Pod\"}"), None);
    }

    #[test]
    fn times_are_printed_as_the_api_server_prints_them() {
        let print = |data: &[u8], is_micro| {
            String::from_utf8_lossy(time(data, is_micro).unwrap().unwrap().as_bytes()).into_owned()
        };
        assert_eq!(
            print(b"\x08\x80\xc5\xef\xab\x06", false),
            "2023-12-15T05:22:08Z"
        );
        assert_eq!(
            print(b"\x08\x00\x10\xe8\x07", true),
            "1970-01-01T00:00:00.000001Z"
        );
        assert_eq!(time(b"", false), Ok(None));
    }
}
