//! Parses the revision and value of a key-value record in etcd's standard encoding. The Python implementation is in
//! `formats/mvcc.py`.

use crate::bbolt::Unusual;

const REVISION: usize = 17;
const TOMBSTONE: usize = 18;

/// The revision of a record, which is its key in the `key` bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision {
    /// The main revision, which identifies the transaction.
    pub main: i64,
    /// The sub-revision, which orders changes within the transaction.
    pub sub: i64,
    /// Whether the record deletes its key.
    pub is_tombstone: bool,
}

/// Parses a revision from a record's 17- or 18-byte bucket key.
pub fn read_revision(key: &[u8]) -> Result<Revision, Unusual> {
    let is_tombstone = match (key.len(), key.last()) {
        (REVISION, _) => false,
        (TOMBSTONE, Some(b't')) => true,
        _ => return Err(Unusual),
    };
    let (&main, rest) = key.split_first_chunk().ok_or(Unusual)?;
    let (&[separator], rest) = rest.split_first_chunk().ok_or(Unusual)?;
    let (&sub, _) = rest.split_first_chunk().ok_or(Unusual)?;
    let (main, sub) = (i64::from_be_bytes(main), i64::from_be_bytes(sub));
    if separator != b'_' || main < 0 || sub < 0 {
        return Err(Unusual);
    }
    Ok(Revision {
        main,
        sub,
        is_tombstone,
    })
}

/// Splits a record's encoded value into the user key and the remaining bytes.
pub fn split_key(value: &[u8]) -> Result<(&[u8], &[u8]), Unusual> {
    let (size, rest) = number(tagged(value, 0x0A)?)?;
    match rest.split_at_checked(usize::try_from(size).or(Err(Unusual))?) {
        Some((key, rest)) if !key.is_empty() => Ok((key, rest)),
        _ => Err(Unusual),
    }
}

/// The revision and version fields that are present in every put record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Numbers {
    /// The revision at which the key was created.
    pub create: i64,
    /// The revision of this put.
    pub modified: i64,
    /// The number of puts to the key since it was created.
    pub version: i64,
}

/// Parses the create revision, mod revision and version that follow the key of a put record, and returns them with the
/// remaining bytes.
pub fn read_numbers(rest: &[u8]) -> Result<(Numbers, &[u8]), Unusual> {
    let (create, rest) = revision(tagged(rest, 0x10)?)?;
    let (modified, rest) = revision(tagged(rest, 0x18)?)?;
    let (version, rest) = revision(tagged(rest, 0x20)?)?;
    Ok((
        Numbers {
            create,
            modified,
            version,
        },
        rest,
    ))
}

/// Returns the revisions, version, lease ID and value size of a put record.
pub fn read_head(record: &[u8]) -> Result<(Numbers, i64, u64), Unusual> {
    let (_, rest) = split_key(record)?;
    let (numbers, rest) = read_numbers(rest)?;
    Ok((numbers, read_lease(rest)?, value_size(rest)?))
}

/// Parses the lease ID from the bytes that follow the version field of a put record. Returns 0 if the record has no
/// lease.
pub fn read_lease(rest: &[u8]) -> Result<i64, Unusual> {
    let rest = skip_value(rest)?;
    if rest.is_empty() {
        return Ok(0);
    }
    match lease_number(rest)? {
        (lease, []) => Ok(lease),
        _ => Err(Unusual),
    }
}

/// Returns the user value from the bytes that follow the version field.
pub fn value(rest: &[u8]) -> Result<&[u8], Unusual> {
    let Ok(value) = tagged(rest, 0x2A) else {
        return Ok(b"");
    };
    let (size, value) = number(value)?;
    value
        .get(..usize::try_from(size).or(Err(Unusual))?)
        .ok_or(Unusual)
}

/// Returns the size of the user value. The record must already have been validated by `read_lease`.
pub fn value_size(rest: &[u8]) -> Result<u64, Unusual> {
    match tagged(rest, 0x2A) {
        Ok(value) => Ok(number(value)?.0),
        Err(Unusual) => Ok(0),
    }
}

/// Returns the lease ID of a put record that is known to have a lease. Trailing data after the record is ignored.
pub fn read_known_lease(rest: &[u8]) -> Result<i64, Unusual> {
    Ok(lease_number(skip_value(rest)?)?.0)
}

/// Skips the user value and returns the remaining bytes. An empty value is omitted from the encoding.
fn skip_value(rest: &[u8]) -> Result<&[u8], Unusual> {
    let Ok(value) = tagged(rest, 0x2A) else {
        return Ok(rest);
    };
    let (size, value) = number(value)?;
    let rest = value
        .get(usize::try_from(size).or(Err(Unusual))?..)
        .ok_or(Unusual)?;
    if size == 0 { Err(Unusual) } else { Ok(rest) }
}

fn lease_number(rest: &[u8]) -> Result<(i64, &[u8]), Unusual> {
    match number(tagged(rest, 0x30)?)? {
        (0, _) => Err(Unusual),
        (lease, rest) => Ok((lease as i64, rest)),
    }
}

fn tagged(data: &[u8], tag: u8) -> Result<&[u8], Unusual> {
    match data.split_first() {
        Some((&found, rest)) if found == tag => Ok(rest),
        _ => Err(Unusual),
    }
}

fn revision(data: &[u8]) -> Result<(i64, &[u8]), Unusual> {
    let (number, rest) = number(data)?;
    match i64::try_from(number) {
        Ok(1..) => Ok((number as i64, rest)),
        _ => Err(Unusual),
    }
}

/// Parses a minimally encoded varint and returns it with the remaining bytes.
fn number(data: &[u8]) -> Result<(u64, &[u8]), Unusual> {
    let mut number = 0;
    for (place, &byte) in data.iter().take(10).enumerate() {
        let bits = u64::from(byte & 0x7F);
        if place == 9 && bits > 1 {
            return Err(Unusual);
        }
        number |= bits << (7 * place);
        if byte < 0x80 {
            let is_too_long = byte == 0 && place > 0;
            return if is_too_long {
                Err(Unusual)
            } else {
                Ok((number, &data[place + 1..]))
            };
        }
    }
    Err(Unusual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_etcd_writes_is_known() {
        let (key, rest) = split_key(b"\x0a\x01a\x10\x02\x18\x02\x20\x01\x2a\x011").unwrap();
        let (numbers, rest) = read_numbers(rest).unwrap();
        assert_eq!(
            (key, numbers.create, numbers.modified, numbers.version),
            (&b"a"[..], 2, 2, 1)
        );
        assert_eq!((read_lease(rest), value_size(rest)), (Ok(0), Ok(1)));
        assert_eq!((value(rest), value(b"")), (Ok(&b"1"[..]), Ok(&b""[..])));
        assert_eq!(value(b"\x2a\x05abc"), Err(Unusual));
        assert_eq!(read_lease(b"\x30\x87\x01"), Ok(135));
        assert_eq!(read_lease(b"\x30\x87\x00"), Err(Unusual)); // The varint is not minimally encoded.
        assert_eq!(read_lease(b"\x2a\x05abc"), Err(Unusual));
        assert_eq!(split_key(b"\x0a\x00"), Err(Unusual));
        assert_eq!(read_numbers(b"\x10\x02\x18\x02\x20"), Err(Unusual));
    }
}
