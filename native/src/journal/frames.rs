//! Encodes etcd WAL frames. The byte layout is specified in `src/backstay/formats/wal/layout.py`.

use crate::checksum;

const ALIGNMENT: usize = 8;
const PAD_FLAG: u64 = 0x80;

/// The type of a WAL record.
#[derive(Clone, Copy)]
enum Record {
    Metadata = 1,
    Entry = 2,
    State = 3,
    Checksum = 4,
    Snapshot = 5,
}

/// The type of a Raft entry.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// A normal entry, which contains a request.
    Normal = 0,
    /// A Raft configuration change.
    ConfChange = 1,
}

/// The Raft hard state.
#[derive(Clone, Copy)]
pub struct State {
    /// The current term, which is assigned to new entries.
    pub term: u64,
    /// The ID of the member that the local member voted for.
    pub vote: u64,
    /// The index of the last entry known to be committed.
    pub commit: u64,
}

/// A WAL frame encoder that maintains the rolling checksum across all frames.
pub struct Encoder {
    checksum: u32,
}

impl Encoder {
    /// Creates an encoder that continues a WAL whose last checksum is `checksum`.
    pub fn new(checksum: u32) -> Self {
        Self { checksum }
    }

    /// Writes the checksum record that starts every WAL segment.
    pub fn checksum(&mut self, out: &mut Vec<u8>) {
        self.frame(out, Record::Checksum, &[], &[]);
    }

    /// Writes a metadata record. `metadata` contains the encoded member and cluster IDs.
    pub fn metadata(&mut self, out: &mut Vec<u8>, metadata: &[u8]) {
        self.frame(out, Record::Metadata, metadata, &[]);
    }

    /// Writes a Raft snapshot record. `snapshot` must already be encoded.
    pub fn snapshot(&mut self, out: &mut Vec<u8>, snapshot: &[u8]) {
        self.frame(out, Record::Snapshot, snapshot, &[]);
    }

    /// Writes a Raft entry record.
    pub fn entry(&mut self, out: &mut Vec<u8>, kind: Kind, term: u64, index: u64, data: &[u8]) {
        let mut head = Fields::new();
        head.int(1, kind as u64);
        head.int(2, term);
        head.int(3, index);
        if !data.is_empty() {
            head.length(4, data.len());
        }
        self.frame(out, Record::Entry, head.bytes(), data);
    }

    /// Writes a Raft hard state record.
    pub fn state(&mut self, out: &mut Vec<u8>, state: State) {
        let mut fields = Fields::new();
        fields.int(1, state.term);
        fields.int(2, state.vote);
        fields.int(3, state.commit);
        self.frame(out, Record::State, fields.bytes(), &[]);
    }

    /// Writes a frame whose payload is the concatenation of `first` and `second`.
    fn frame(&mut self, out: &mut Vec<u8>, record: Record, first: &[u8], second: &[u8]) {
        self.checksum = checksum::extend(checksum::extend(self.checksum, first), second);
        let data_length = first.len() + second.len();
        let mut head = Fields::new();
        head.int(1, record as u64);
        head.int(2, self.checksum.into());
        if data_length > 0 {
            head.length(3, data_length);
        }
        let length = head.bytes().len() + data_length;
        let pad = length.wrapping_neg() % ALIGNMENT;
        let top = if pad == 0 { 0 } else { PAD_FLAG | pad as u64 };
        out.reserve(ALIGNMENT + length + pad);
        out.extend_from_slice(&(top << 56 | length as u64).to_le_bytes());
        out.extend_from_slice(head.bytes());
        out.extend_from_slice(first);
        out.extend_from_slice(second);
        out.extend_from_slice(&[0; ALIGNMENT][..pad]);
    }
}

/// A stack-allocated buffer for encoding up to four protobuf tags and four varints.
struct Fields {
    bytes: [u8; 44],
    length: usize,
}

impl Fields {
    fn new() -> Self {
        Self {
            bytes: [0; 44],
            length: 0,
        }
    }

    fn int(&mut self, number: u8, value: u64) {
        self.push(number << 3);
        self.varint(value);
    }

    /// Appends the tag and length prefix of a length-delimited field of `length` bytes.
    fn length(&mut self, number: u8, length: usize) {
        self.push(number << 3 | 2);
        self.varint(length as u64);
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.push(value as u8);
    }

    fn push(&mut self, byte: u8) {
        self.bytes[self.length] = byte;
        self.length += 1;
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

#[cfg(test)]
mod tests {
    use super::Encoder;

    #[test]
    fn a_log_begins_as_the_specification_shows() {
        let mut out = Vec::new();
        Encoder::new(0).checksum(&mut out);
        assert_eq!(out, [4, 0, 0, 0, 0, 0, 0, 0x84, 8, 4, 0x10, 0, 0, 0, 0, 0]);
    }
}
