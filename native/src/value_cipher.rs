//! Encrypts values with AES-GCM in the storage format used by kube-apiserver. The Python implementation in
//! `src/backstay/store/encryption/ciphers.py` also documents the byte layout.

use crate::key_value::KeyValue;
use crate::protobuf::{int_field_length, varint_length, write_varint};
use ring::aead::{
    AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, Tag, UnboundKey,
};
use ring::rand::{SecureRandom, SystemRandom};
use std::sync::{Mutex, PoisonError};

const DATA: u8 = 0x0a;

/// Encrypts and decrypts values with a single encryption key.
pub struct ValueCipher {
    /// The prefix of every value encrypted with this key.
    pub label: Vec<u8>,
    info: Vec<u8>,
    tail: Vec<u8>,
    key: LessSafeKey,
    nonces: Mutex<Nonces>,
}

/// The nonce, ciphertext and authentication tag of an encrypted value.
struct Parts<'a> {
    nonce: &'a [u8; NONCE_LEN],
    text: &'a [u8],
    tag: &'a [u8; MAX_TAG_LEN],
}

/// A generator of unique nonces, each consisting of eight random bytes followed by a counter.
struct Nonces {
    start: [u8; 8],
    next: Option<u32>,
}

impl ValueCipher {
    /// Creates a cipher. Returns `None` unless `secret` is 16 or 32 bytes long.
    pub fn new(label: &[u8], secret: &[u8], info: &[u8], tail: &[u8]) -> Option<Self> {
        let algorithm = match secret.len() {
            16 => &AES_128_GCM,
            32 => &AES_256_GCM,
            _ => return None,
        };
        Some(Self {
            label: label.to_vec(),
            info: info.to_vec(),
            tail: tail.to_vec(),
            key: LessSafeKey::new(UnboundKey::new(algorithm, secret).ok()?),
            nonces: Mutex::new(Nonces {
                start: [0; 8],
                next: None,
            }),
        })
    }

    /// Encrypts a value into its stored form. Returns `None` if the system random number generator fails.
    pub fn seal(&self, key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let nonce = self
            .nonces
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()?;
        let length = self.info.len() + NONCE_LEN + value.len() + MAX_TAG_LEN;
        let frame = 1 + varint_length(length as u64);
        let mut sealed = Vec::with_capacity(self.label.len() + frame + length + self.tail.len());
        sealed.extend_from_slice(&self.label);
        if !self.tail.is_empty() {
            sealed.push(DATA);
            write_varint(&mut sealed, length as u64);
        }
        sealed.extend_from_slice(&self.info);
        sealed.extend_from_slice(&nonce);
        let start = sealed.len();
        sealed.extend_from_slice(value);
        let (nonce, bound) = (Nonce::assume_unique_for_key(nonce), Aad::from(key));
        let tag = self
            .key
            .seal_in_place_separate_tag(nonce, bound, &mut sealed[start..])
            .ok()?;
        sealed.extend_from_slice(tag.as_ref());
        sealed.extend_from_slice(&self.tail);
        Some(sealed)
    }

    /// Decrypts a stored value. Returns `None` if the value has been modified, moved to a different etcd key or
    /// encrypted with a different encryption key.
    pub fn open(&self, key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let parts = self.parts(sealed)?;
        let mut value = parts.text.to_vec();
        self.decrypt(key, &parts, &mut value)?;
        Some(value)
    }

    /// Like `KeyValue::write_field`, but writes the decrypted value. Returns `None` if decryption fails, in which case
    /// the output must be discarded.
    pub fn write_opened(&self, mut item: KeyValue<'_>, to: &mut Vec<u8>, number: u8) -> Option<()> {
        let parts = self.parts(item.value)?;
        // The ciphertext has the same length as the plaintext, so write it to the output and decrypt it in place.
        item.value = parts.text;
        item.write_field(to, number);
        let end = to.len() - int_field_length(item.lease);
        self.decrypt(item.key, &parts, &mut to[end - parts.text.len()..end])
    }

    /// Splits an encrypted value into its parts. Returns `None` if the value does not have this key's prefix or is
    /// malformed.
    fn parts<'a>(&self, sealed: &'a [u8]) -> Option<Parts<'a>> {
        let mut body = sealed.strip_prefix(&self.label[..])?;
        if !self.tail.is_empty() {
            body = body.strip_suffix(&self.tail[..])?.strip_prefix(&[DATA])?;
            let end = body.iter().position(|byte| *byte < 0x80)? + 1;
            let (mut frame, content) = (Vec::new(), &body[end..]);
            write_varint(&mut frame, content.len() as u64);
            body = body.strip_prefix(&frame[..])?;
        }
        let body = body.strip_prefix(&self.info[..])?;
        let (nonce, body) = body.split_first_chunk::<NONCE_LEN>()?;
        let (text, tag) = body.split_last_chunk::<MAX_TAG_LEN>()?;
        Some(Parts { nonce, text, tag })
    }

    /// Decrypts `value` in place. It must contain a copy of the ciphertext in `parts`.
    fn decrypt(&self, key: &[u8], parts: &Parts<'_>, value: &mut [u8]) -> Option<()> {
        let nonce = Nonce::assume_unique_for_key(*parts.nonce);
        let (bound, tag) = (Aad::from(key), Tag::from(*parts.tag));
        let opened = self
            .key
            .open_in_place_separate_tag(nonce, bound, tag, value, 0..);
        opened.ok().map(drop)
    }
}

impl Nonces {
    fn take(&mut self) -> Option<[u8; NONCE_LEN]> {
        let count = match self.next {
            Some(count) => count,
            None => {
                SystemRandom::new().fill(&mut self.start).ok()?;
                0
            }
        };
        self.next = count.checked_add(1);
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.start);
        nonce[8..].copy_from_slice(&count.to_be_bytes());
        Some(nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::{Nonces, ValueCipher};
    use crate::key_value::KeyValue;

    #[test]
    fn a_value_opens_only_unchanged_and_under_its_own_key() {
        for (info, tail) in [(&b""[..], &b""[..]), (&[7; 32], b"\x12\x01k")] {
            let cipher = ValueCipher::new(b"label:", &[1; 32], info, tail).unwrap();
            let sealed = cipher.seal(b"k", b"value").unwrap();
            assert_eq!(cipher.open(b"k", &sealed).unwrap(), b"value");
            assert!(cipher.open(b"other", &sealed).is_none());
            for lease in [0, 7] {
                let item = KeyValue {
                    key: b"k",
                    value: &sealed,
                    version: 1,
                    lease,
                    ..KeyValue::default()
                };
                let (mut expected, mut written) = (b"before".to_vec(), b"before".to_vec());
                KeyValue {
                    value: b"value",
                    ..item
                }
                .write_field(&mut expected, 2);
                cipher.write_opened(item, &mut written, 2).unwrap();
                assert_eq!(written, expected);
                assert!(
                    cipher
                        .write_opened(
                            KeyValue {
                                key: b"other",
                                ..item
                            },
                            &mut written,
                            2
                        )
                        .is_none()
                );
            }
            for end in 0..sealed.len() {
                assert!(cipher.open(b"k", &sealed[..end]).is_none());
            }
        }
    }

    #[test]
    fn after_the_last_number_a_nonce_begins_with_new_random_bytes() {
        let mut nonces = Nonces {
            start: [0; 8],
            next: Some(u32::MAX),
        };
        assert_eq!(nonces.take().unwrap(), *b"\0\0\0\0\0\0\0\0\xff\xff\xff\xff");
        let next = nonces.take().unwrap();
        assert_ne!(next[..8], [0; 8]);
        assert_eq!(next[8..], [0; 4]);
    }
}
