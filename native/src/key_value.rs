//! Protobuf encoding of etcd's `KeyValue` message, used for both client responses and stored records.

use crate::protobuf::{
    bytes_field_length, int_field_length, varint_length, write_bytes_field, write_int_field,
    write_varint,
};

/// An etcd key-value pair with its metadata.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyValue<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The revision at which the key was created.
    pub create: i64,
    /// The revision at which the key was last modified.
    pub modified: i64,
    /// The version of the key, which starts at 1 on creation and increases with each modification.
    pub version: i64,
    /// The value stored under the key.
    pub value: &'a [u8],
    /// The ID of the attached lease, or 0 if the key has no lease.
    pub lease: i64,
}

impl KeyValue<'_> {
    /// Returns the encoded size of the message in bytes, as produced by `write`.
    pub fn length(&self) -> usize {
        bytes_field_length(self.key.len())
            + int_field_length(self.create)
            + int_field_length(self.modified)
            + int_field_length(self.version)
            + bytes_field_length(self.value.len())
            + int_field_length(self.lease)
    }

    /// Encodes the message in the protobuf format that etcd uses for responses and storage.
    pub fn write(&self, to: &mut Vec<u8>) {
        write_bytes_field(to, 1, self.key);
        write_int_field(to, 2, self.create);
        write_int_field(to, 3, self.modified);
        write_int_field(to, 4, self.version);
        write_bytes_field(to, 5, self.value);
        write_int_field(to, 6, self.lease);
    }
    /// Returns the encoded size in bytes including the tag and length prefix, as produced by `write_field`.
    pub fn field_length(&self) -> usize {
        let length = self.length();
        1 + varint_length(length as u64) + length
    }

    /// Encodes this message as a field of another message. The field number must be less than 16.
    pub fn write_field(&self, to: &mut Vec<u8>, number: u8) {
        to.push(number << 3 | 2);
        write_varint(to, self.length() as u64);
        self.write(to);
    }
}
