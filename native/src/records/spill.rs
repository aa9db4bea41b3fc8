//! The temporary spill file of the external sorter. Frames are encrypted with an ephemeral key so that the values of
//! Secrets are never written to disk in plaintext.
//!
//! A frame's disk space and page cache are released as soon as it has been read, so most of a small file is never
//! flushed to disk. A large file is flushed anyway, so it uses direct I/O, which halves the CPU time.

use std::fs::File;
use std::io::{Error, ErrorKind, Result};
#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
#[cfg(target_os = "linux")]
use std::os::unix::fs::OpenOptionsExt;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

/// The number of bytes at the start of the file that go through the page cache. The limit is small in tests so that
/// they also exercise direct I/O.
const CACHED: u64 = if cfg!(test) { 512 << 10 } else { 2 << 30 };
/// The disk block size, to which frames are aligned both in the file and in memory.
const BLOCK: usize = 4096;

/// An encrypted temporary file that only this process can read.
pub struct Spill {
    file: File,
    /// A second handle to the file, opened for direct I/O if the file system supports it.
    direct: Option<File>,
    /// A block-aligned copy of the frame being written.
    block: Vec<u8>,
    cipher: LessSafeKey,
    size: u64,
    frames: u64,
}

impl Spill {
    /// Creates a spill file backed by the empty `file` and encrypted with `key`.
    pub fn new(file: File, key: &[u8; 32]) -> Result<Self> {
        let key = UnboundKey::new(&AES_256_GCM, key)
            .map_err(|_| Error::other("cannot use the key for a temporary file"))?;
        Ok(Self {
            direct: past_the_cache(&file),
            block: Vec::new(),
            file,
            cipher: LessSafeKey::new(key),
            size: 0,
            frames: 0,
        })
    }

    fn nonce(number: u64) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&number.to_le_bytes());
        Nonce::assume_unique_for_key(nonce)
    }

    /// Encrypts and writes `frame`, then clears it. Returns the location of the frame in the file.
    pub fn write(&mut self, frame: &mut Vec<u8>) -> Result<Frame> {
        let number = self.frames;
        let sealed = self
            .cipher
            .seal_in_place_append_tag(Self::nonce(number), Aad::empty(), frame);
        sealed.map_err(|_| Error::other("cannot encrypt data for a temporary file"))?;
        let written = Frame {
            number,
            offset: self.size,
            size: frame.len(),
        };
        frame.resize(written.room(), 0);
        self.write_frame(frame)?;
        (self.size, self.frames) = (self.size + frame.len() as u64, number + 1);
        frame.clear();
        Ok(written)
    }

    fn write_frame(&mut self, frame: &[u8]) -> Result<()> {
        if let Some(direct) = self.direct.as_ref().filter(|_| self.size >= CACHED) {
            self.block.resize(frame.len() + BLOCK, 0);
            let start = self.block.as_ptr().align_offset(BLOCK);
            let block = &mut self.block[start..start + frame.len()];
            block.copy_from_slice(frame);
            match direct.write_all_at(block, self.size) {
                Err(problem) if problem.kind() == ErrorKind::InvalidInput => self.direct = None,
                written => return written,
            }
        }
        self.file.write_all_at(frame, self.size)
    }

    /// Reads and decrypts a frame, replacing the contents of `into`, and returns the offset in `into` at which the data
    /// starts. Each frame can be read only once.
    pub fn take(&self, frame: Frame, into: &mut Vec<u8>) -> Result<usize> {
        into.resize(frame.room() + BLOCK, 0);
        let start = into.as_ptr().align_offset(BLOCK);
        let room = &mut into[start..start + frame.room()];
        match &self.direct {
            Some(direct) if frame.offset >= CACHED => direct.read_exact_at(room, frame.offset)?,
            _ => self.file.read_exact_at(room, frame.offset)?,
        }
        free(&self.file, frame);
        let opened = self.cipher.open_in_place(
            Self::nonce(frame.number),
            Aad::empty(),
            &mut room[..frame.size],
        );
        let size = opened
            .map_err(|_| Error::other("a temporary file was changed after it was written"))?
            .len();
        into.truncate(start + size);
        Ok(start)
    }
}

/// Reopens the file with `O_DIRECT` so that reads and writes bypass the page cache.
#[cfg(target_os = "linux")]
fn past_the_cache(file: &File) -> Option<File> {
    let mut how = File::options();
    how.read(true).write(true).custom_flags(libc::O_DIRECT);
    how.open(format!("/proc/self/fd/{}", file.as_raw_fd())).ok()
}

#[cfg(not(target_os = "linux"))]
fn past_the_cache(_: &File) -> Option<File> {
    None
}

/// Releases the disk space of a frame by punching a hole, if the file system supports it.
#[cfg(target_os = "linux")]
fn free(file: &File, frame: Frame) {
    let how = libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE;
    let (start, size) = (frame.offset as libc::off64_t, frame.room() as libc::off64_t);
    // SAFETY: The descriptor is open, and the call does not access this process's memory.
    unsafe { libc::fallocate64(file.as_raw_fd(), how, start, size) };
}

#[cfg(not(target_os = "linux"))]
fn free(_: &File, _: Frame) {}

/// The location of a frame in the spill file.
#[derive(Clone, Copy)]
pub struct Frame {
    number: u64,
    offset: u64,
    size: usize,
}

impl Frame {
    /// Returns the size of the frame on disk, rounded up to whole blocks.
    fn room(&self) -> usize {
        self.size.next_multiple_of(BLOCK)
    }
}
