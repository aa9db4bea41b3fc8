//! Computes the two SHA-256 digests that a restore needs in a single pass. The Python implementation is in
//! `snapshot/canonical.py`.
//!
//! * The digest of the file as it is, which the restore appends to the file.
//! * The digest of the file with its first pages moved to the end, which the restore compares with the digest stored in
//!   the backup.
//!
//! With SHA extensions or AVX-512, two digests take barely longer than one. On other CPUs, each digest is computed on
//! its own thread.

#[cfg(target_arch = "x86_64")]
mod avx512;
mod kernel;
#[cfg(target_arch = "x86_64")]
mod sha_ni;

use std::thread;

use ring::digest::{Context, SHA256};

use kernel::{BEGIN, BLOCK, Compress, State};

/// Returns the compression functions that this CPU supports, fastest first.
fn kernels() -> impl Iterator<Item = Compress> {
    #[cfg(target_arch = "x86_64")]
    let detected = [sha_ni::detect(), avx512::detect()];
    #[cfg(not(target_arch = "x86_64"))]
    let detected = [None];
    detected.into_iter().flatten()
}

/// Computes both digests of a file. Pass the file's first pages to `new` and the remaining pages to `update`.
pub struct TwoDigests {
    first: Vec<u8>,
    size: u64,
    hashers: Hashers,
}

/// The SHA-256 states for the two digests: one of the file as it is, and one of the file with its first pages moved to
/// the end.
enum Hashers {
    Together(Compress, [State; 2]),
    Contexts(Box<[Context; 2]>),
}

impl TwoDigests {
    /// Creates a hasher for a file that starts with the pages `first`. All input lengths must be multiples of 64 bytes.
    pub fn new(first: Vec<u8>) -> Self {
        Self::with_kernel(first, kernels().next())
    }

    fn with_kernel(first: Vec<u8>, kernel: Option<Compress>) -> Self {
        assert!(first.len().is_multiple_of(BLOCK));
        let hashers = if let Some(compress) = kernel {
            Hashers::Together(compress, [continued(compress, BEGIN, &first), BEGIN])
        } else {
            let mut whole = Context::new(&SHA256);
            whole.update(&first);
            Hashers::Contexts(Box::new([whole, Context::new(&SHA256)]))
        };
        let size = first.len() as u64;
        Self {
            first,
            size,
            hashers,
        }
    }

    /// Hashes the next pages of the file.
    pub fn update(&mut self, pages: &[u8]) {
        assert!(pages.len().is_multiple_of(BLOCK));
        self.size += pages.len() as u64;
        match &mut self.hashers {
            Hashers::Together(compress, states) => compress(states, pages),
            Hashers::Contexts(both) => update_both(both, pages),
        }
    }

    /// Returns two SHA-256 digests. The first covers the file as it is and is appended to a restored snapshot. The
    /// second covers the file with its first pages moved to the end, and is compared with the digest stored in the
    /// backup.
    pub fn finish(self) -> [[u8; 32]; 2] {
        match self.hashers {
            Hashers::Together(compress, [whole, turned]) => {
                let mut states = [whole, continued(compress, turned, &self.first)];
                let mut last = [0; BLOCK];
                last[0] = 0x80;
                last[BLOCK - 8..].copy_from_slice(&(self.size * 8).to_be_bytes());
                compress(&mut states, &last);
                states.map(|state| std::array::from_fn(|at| state[at / 4].to_be_bytes()[at % 4]))
            }
            Hashers::Contexts(both) => {
                let [whole, mut turned] = *both;
                turned.update(&self.first);
                [whole, turned].map(|each| {
                    let digest = each.finish();
                    std::array::from_fn(|at| digest.as_ref()[at])
                })
            }
        }
    }
}

/// Returns the result of updating a single hash `state` with `blocks`.
fn continued(compress: Compress, state: State, blocks: &[u8]) -> State {
    let mut states = [state; 2];
    compress(&mut states, blocks);
    states[0]
}

/// Updates both digests with `pages`, in parallel if a second thread can be spawned.
fn update_both([whole, turned]: &mut [Context; 2], pages: &[u8]) {
    let is_done = thread::scope(|scope| {
        let second = thread::Builder::new().spawn_scoped(scope, || turned.update(pages));
        whole.update(pages);
        second.is_ok()
    });
    if !is_done {
        turned.update(pages);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::digests;

    #[test]
    fn both_are_sha_256() {
        let file: Vec<u8> = (0..64 * 300_u32)
            .map(|each| ((each * each) >> 5) as u8)
            .collect();
        for (first, piece) in [(0, 64), (64, 640), (8192, 4096), (file.len(), 64)] {
            let (first, rest) = file.split_at(first);
            for kernel in kernels().map(Some).chain([None]) {
                let mut both = TwoDigests::with_kernel(first.to_vec(), kernel);
                rest.chunks(piece).for_each(|pages| both.update(pages));
                assert_eq!(
                    both.finish(),
                    [digests::of(&file), digests::of(&[rest, first].concat())]
                );
            }
        }
    }
}
