//! Parses one record: its revision, and its value in the usual form of etcd. The Python twin is `formats/mvcc.py`.

use crate::bbolt::Unusual;

const REVISION: usize = 17;
const TOMBSTONE: usize = 18;

/// The key of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision {
    /// The revision of the transaction.
    pub main: i64,
    /// Its number within the transaction.
    pub sub: i64,
    /// Whether it deletes its key.
    pub is_tombstone: bool,
}

/// The revision in the 17 or 18 bytes of a record's key.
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

/// The user key at the beginning of a record's value, and the bytes after it.
pub fn split_key(value: &[u8]) -> Result<(&[u8], &[u8]), Unusual> {
    let (size, rest) = number(tagged(value, 0x0A)?)?;
    match rest.split_at_checked(usize::try_from(size).or(Err(Unusual))?) {
        Some((key, rest)) if !key.is_empty() => Ok((key, rest)),
        _ => Err(Unusual),
    }
}

/// The numbers that every put has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Numbers {
    /// The revision that created its key.
    pub create: i64,
    /// Its own revision.
    pub modified: i64,
    /// The number of puts of its key since the key was created.
    pub version: i64,
}

/// The numbers after the key of a put, and the bytes after them.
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

/// The fields of a put other than its key and value: numbers, lease, and the size of the value.
pub fn read_head(record: &[u8]) -> Result<(Numbers, i64, u64), Unusual> {
    let (_, rest) = split_key(record)?;
    let (numbers, rest) = read_numbers(rest)?;
    Ok((numbers, read_lease(rest)?, value_size(rest)?))
}

/// The lease in the bytes after the numbers of a put; 0 if there is none.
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

/// The user's value, which follows the numbers.
pub fn value(rest: &[u8]) -> Result<&[u8], Unusual> {
    let Ok(value) = tagged(rest, 0x2A) else {
        return Ok(b"");
    };
    let (size, value) = number(value)?;
    value
        .get(..usize::try_from(size).or(Err(Unusual))?)
        .ok_or(Unusual)
}

/// The size of the user's value, for a put that `read_lease` has already checked.
pub fn value_size(rest: &[u8]) -> Result<u64, Unusual> {
    match tagged(rest, 0x2A) {
        Ok(value) => Ok(number(value)?.0),
        Err(Unusual) => Ok(0),
    }
}

/// The lease of a put that is known to have one. Other data may follow the put.
pub fn read_known_lease(rest: &[u8]) -> Result<i64, Unusual> {
    Ok(lease_number(skip_value(rest)?)?.0)
}

/// The bytes after the user's value; an empty value is omitted in the record.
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

/// A number in its shortest form, and the bytes after it.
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
        assert_eq!(read_lease(b"\x30\x87\x00"), Err(Unusual)); // a number with an unnecessary byte
        assert_eq!(read_lease(b"\x2a\x05abc"), Err(Unusual));
        assert_eq!(split_key(b"\x0a\x00"), Err(Unusual));
        assert_eq!(read_numbers(b"\x10\x02\x18\x02\x20"), Err(Unusual));
    }
}
