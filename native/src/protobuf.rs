//! A minimal reader and writer for the protobuf wire format.

/// The error returned when the input is not a valid protobuf message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

const DEEPEST_GROUP: usize = 100;
const LONGEST_VARINT: usize = 10;

/// The value of a protobuf field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// An integer, boolean or enum value.
    Varint(u64),
    /// A length-delimited value: bytes, a string or a nested message.
    Bytes(&'a [u8]),
    /// A skipped value whose wire type is not used by any supported field.
    Other,
}

/// A sequential reader for the fields of a protobuf message.
#[derive(Debug)]
pub struct Fields<'a> {
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    /// Creates a reader for the fields of `message`.
    pub fn of(message: &'a [u8]) -> Self {
        Self { rest: message }
    }

    /// Returns the number and value of the next field, or `None` at the end of the message.
    pub fn next_field(&mut self) -> Result<Option<(u32, Value<'a>)>, Malformed> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        let (number, kind) = self.tag()?;
        Ok(Some((number, self.value(number, kind, 0)?)))
    }

    fn tag(&mut self) -> Result<(u32, u8), Malformed> {
        let tag = u32::try_from(self.varint()?).map_err(|_| Malformed)?;
        if tag >> 3 == 0 {
            return Err(Malformed);
        }
        Ok((tag >> 3, (tag & 7) as u8))
    }

    fn value(&mut self, number: u32, kind: u8, depth: usize) -> Result<Value<'a>, Malformed> {
        match kind {
            0 => Ok(Value::Varint(self.varint()?)),
            1 => self.skip(8),
            2 => {
                let length = usize::try_from(self.varint()?).map_err(|_| Malformed)?;
                let (bytes, rest) = self.rest.split_at_checked(length).ok_or(Malformed)?;
                self.rest = rest;
                Ok(Value::Bytes(bytes))
            }
            3 if depth < DEEPEST_GROUP => loop {
                let (inner, kind) = self.tag()?;
                if kind == 4 {
                    return if inner == number {
                        Ok(Value::Other)
                    } else {
                        Err(Malformed)
                    };
                }
                self.value(inner, kind, depth + 1)?;
            },
            5 => self.skip(4),
            _ => Err(Malformed),
        }
    }

    fn skip(&mut self, length: usize) -> Result<Value<'a>, Malformed> {
        self.rest = self.rest.get(length..).ok_or(Malformed)?;
        Ok(Value::Other)
    }

    fn varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0_u64;
        for (place, &byte) in self.rest.iter().take(LONGEST_VARINT).enumerate() {
            if place == LONGEST_VARINT - 1 && byte > 1 {
                return Err(Malformed);
            }
            value |= u64::from(byte & 0x7f) << (7 * place);
            if byte < 0x80 {
                self.rest = &self.rest[place + 1..];
                return Ok(value);
            }
        }
        Err(Malformed)
    }
}

/// Returns the encoded length of a varint in bytes.
pub fn varint_length(value: u64) -> usize {
    (70 - (value | 1).leading_zeros() as usize) / 7
}

/// Writes a varint.
pub fn write_varint(to: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        to.push(value as u8 | 0x80);
        value >>= 7;
    }
    to.push(value as u8);
}

/// Returns the encoded length of an integer field, or 0 if the value is zero, because proto3 omits such fields. The
/// field number must be less than 16.
pub fn int_field_length(value: i64) -> usize {
    if value == 0 {
        0
    } else {
        1 + varint_length(value as u64)
    }
}

/// Writes an integer field, omitting it if the value is 0. The field number must be less than 16.
pub fn write_int_field(to: &mut Vec<u8>, number: u8, value: i64) {
    if value != 0 {
        to.push(number << 3);
        write_varint(to, value as u64);
    }
}

/// Returns the encoded length of a bytes field with `length` bytes of content, or 0 if the field is empty, because
/// proto3 omits empty fields. The field number must be less than 16.
pub fn bytes_field_length(length: usize) -> usize {
    if length == 0 {
        0
    } else {
        1 + varint_length(length as u64) + length
    }
}

/// Writes a bytes field, omitting it if the value is empty. The field number must be less than 16.
pub fn write_bytes_field(to: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        to.push(number << 3 | 2);
        write_varint(to, bytes.len() as u64);
        to.extend_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_as_long_as_said_and_come_back() {
        for shift in 0..64 {
            for value in [1_u64 << shift, (1_u64 << shift) - 1, u64::MAX >> shift] {
                let mut written = Vec::new();
                write_varint(&mut written, value);
                assert_eq!(written.len(), varint_length(value));
                assert_eq!(Fields::of(&written).varint(), Ok(value));
            }
        }
    }

    #[test]
    fn groups_are_skipped_and_must_end() {
        let mut fields = Fields::of(b"\x0b\x08\x01\x13\x14\x0c\x10\x05");
        assert_eq!(fields.next_field(), Ok(Some((1, Value::Other))));
        assert_eq!(fields.next_field(), Ok(Some((2, Value::Varint(5)))));
        assert_eq!(fields.next_field(), Ok(None));
        assert_eq!(Fields::of(b"\x0b\x14").next_field(), Err(Malformed));
        assert_eq!(Fields::of(&[0x0b; 500]).next_field(), Err(Malformed));
    }

    #[test]
    fn what_is_cut_off_is_malformed() {
        for cut in [
            &b"\x0a\x05ab"[..],
            b"\x08",
            b"\x08\x80",
            b"\x09\0\0",
            b"\x0d\0",
            b"\0\0",
            b"\x0e",
        ] {
            assert_eq!(Fields::of(cut).next_field(), Err(Malformed), "{cut:?}");
        }
    }
}
