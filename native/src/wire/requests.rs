//! Decodes Range and Put, the two most common requests, so that they can be passed to Python as tuples.
//!
//! Requests that use fields not included in the tuple are passed as protobuf, like all other requests. The Python
//! implementation is in `server/calls/range_put_codec.py`.

use crate::protobuf::{Fields, Malformed, Value};
use bytes::Bytes;

const SERIALIZABLE: u32 = 1;
const KEYS_ONLY: u32 = 2;
const COUNT_ONLY: u32 = 4;
const SORT_ORDER_SHIFT: u32 = 3;
const SORT_TARGET_SHIFT: u32 = 5;
const SORT_ORDERS: i32 = 3;
const SORT_TARGETS: i32 = 5;
const BY_KEY: i32 = 0;
const DESCENDING: i32 = 2;

const PREV_KV: u32 = 1;
const IGNORE_VALUE: u32 = 2;
const IGNORE_LEASE: u32 = 4;

/// A Range request that has no revision filters and produces a short response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Range {
    /// The key to read, or the first key of the range.
    pub key: Bytes,
    /// The end of the range, or empty for a single key.
    pub range_end: Bytes,
    /// The maximum number of keys to return, or 0 for no limit.
    pub limit: i64,
    /// The revision to read at, or 0 for the latest.
    pub revision: i64,
    /// The option flags and sort order, encoded as in `server/calls/contract.py`.
    pub bits: u32,
}

/// A decoded Put request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key to write.
    pub key: Bytes,
    /// The value to write.
    pub value: Bytes,
    /// The ID of the lease to attach, or 0 for none.
    pub lease: i64,
    /// The option flags, encoded as in `server/calls/contract.py`.
    pub bits: u32,
}

/// Decodes a `RangeRequest`. Returns `None` if the request uses options that `Range` cannot represent or if it could be
/// expensive, for example by returning more than `longest` keys.
pub fn read_range(body: &Bytes, longest: i64) -> Result<Option<Range>, Malformed> {
    let mut range = Range::default();
    let (mut order, mut target, mut has_bounds) = (0_i32, 0_i32, false);
    let mut fields = Fields::of(body);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Bytes(bytes)) => range.key = body.slice_ref(bytes),
            (2, Value::Bytes(bytes)) => range.range_end = body.slice_ref(bytes),
            (3, Value::Varint(number)) => range.limit = number as i64,
            (4, Value::Varint(number)) => range.revision = number as i64,
            (5, Value::Varint(number)) => order = number as i32,
            (6, Value::Varint(number)) => target = number as i32,
            (7, Value::Varint(number)) => set(&mut range.bits, SERIALIZABLE, number),
            (8, Value::Varint(number)) => set(&mut range.bits, KEYS_ONLY, number),
            (9, Value::Varint(number)) => set(&mut range.bits, COUNT_ONLY, number),
            (10..=13, Value::Varint(number)) => has_bounds |= number != 0,
            _ => {}
        }
    }
    let is_known = (0..SORT_ORDERS).contains(&order) && (0..SORT_TARGETS).contains(&target);
    let is_in_key_order = target == BY_KEY && order != DESCENDING;
    let is_page = is_in_key_order && (1..=longest).contains(&range.limit);
    // At a past revision, even computing the count may require visiting every key.
    let is_short = range.range_end.is_empty()
        || (range.revision <= 0 && (is_page || range.bits & COUNT_ONLY != 0));
    if has_bounds || !is_known || !is_short {
        return Ok(None);
    }
    range.bits |= (order as u32) << SORT_ORDER_SHIFT | (target as u32) << SORT_TARGET_SHIFT;
    Ok(Some(range))
}

/// Decodes a `PutRequest`.
pub fn read_put(body: &Bytes) -> Result<Put, Malformed> {
    let mut put = Put::default();
    let mut fields = Fields::of(body);
    while let Some(field) = fields.next_field()? {
        match field {
            (1, Value::Bytes(bytes)) => put.key = body.slice_ref(bytes),
            (2, Value::Bytes(bytes)) => put.value = body.slice_ref(bytes),
            (3, Value::Varint(number)) => put.lease = number as i64,
            (4, Value::Varint(number)) => set(&mut put.bits, PREV_KV, number),
            (5, Value::Varint(number)) => set(&mut put.bits, IGNORE_VALUE, number),
            (6, Value::Varint(number)) => set(&mut put.bits, IGNORE_LEASE, number),
            _ => {}
        }
    }
    Ok(put)
}

fn set(bits: &mut u32, bit: u32, number: u64) {
    if number != 0 {
        *bits |= bit
    } else {
        *bits &= !bit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(body: &'static [u8]) -> Option<Range> {
        read_range(&Bytes::from_static(body), 1000).unwrap()
    }

    #[test]
    fn a_range_is_decoded() {
        let found =
            range(b"\x0a\x01a\x12\x01b\x18\x03\x28\x02\x30\x03\x38\x01\x40\x01\x48\x01").unwrap();
        assert_eq!(
            (&found.key[..], &found.range_end[..]),
            (&b"a"[..], &b"b"[..])
        );
        assert_eq!(found.limit, 3);
        assert_eq!(range(b"\x0a\x01a\x20\x04").unwrap().revision, 4);
        assert_eq!(found.bits, 7 | 2 << 3 | 3 << 5);
    }

    #[test]
    fn requests_that_do_not_fit_a_tuple_stay_protobuf() {
        assert!(range(b"\x0a\x01a\x50\x01").is_none(), "a bound");
        assert!(range(b"\x0a\x01a\x28\x07").is_none(), "an unknown order");
        assert!(range(b"\x0a\x01a\x12\x01b").is_none(), "no limit");
        assert!(range(b"\x12\x01b\x18\x01\x20\x04").is_none(), "older");
        assert!(range(b"\x12\x01b\x18\x01\x28\x02").is_none(), "sorted");
        assert!(
            range(b"\x0a\x01a\x12\x01b\x18\xe8\x07").is_some(),
            "a thousand"
        );
        assert!(
            range(b"\x0a\x01a\x12\x01b\x18\xe9\x07").is_none(),
            "one more"
        );
        assert!(
            range(b"\x0a\x01a\x12\x01b\x48\x01").is_some(),
            "a count is short"
        );
    }

    #[test]
    fn a_put_is_decoded_and_its_last_value_counts() {
        let body =
            Bytes::from_static(b"\x0a\x01k\x12\x01v\x18\x09\x20\x01\x30\x01\x30\x00\x12\x02vv");
        let found = read_put(&body).unwrap();
        assert_eq!(
            (&found.key[..], &found.value[..], found.lease, found.bits),
            (&b"k"[..], &b"vv"[..], 9, PREV_KV)
        );
        assert_eq!(read_put(&Bytes::from_static(b"\xff\xff")), Err(Malformed));
    }
}
