//! Computes two SHA-256 digests in one pass: of a file, and of the same pages with the first ones moved to the end. The Python
//! twin is in `snapshot/canonical.py`.
//!
//! A restore needs both: it writes the first digest at the end of the file, and compares the second
//! with the digest in the backup. If the processor has SHA instructions, two digests take hardly
//! longer than one: each round of SHA-256 waits for the previous round, and the processor can work
//! on the other digest meanwhile. Without them, each digest gets a core of its own.

use std::thread;

use ring::digest::{Context, SHA256};

type State = [u32; 8];

const BLOCK: usize = 64;
const BEGIN: State = [
    0x6a09_e667,
    0xbb67_ae85,
    0x3c6e_f372,
    0xa54f_f53a,
    0x510e_527f,
    0x9b05_688c,
    0x1f83_d9ab,
    0x5be0_cd19,
];

/// The two digests of a file. `new` takes the file's first pages, and `update` the other ones.
pub struct TwoDigests {
    first: Vec<u8>,
    size: u64,
    hashers: Hashers,
}

/// Computes the digest that begins with the first pages, and the one that ends with them.
enum Hashers {
    #[cfg(target_arch = "x86_64")]
    Instructions([State; 2]),
    Contexts(Box<[Context; 2]>),
}

impl TwoDigests {
    /// For a file that begins with the pages `first`. All sizes must be multiples of 64 bytes.
    pub fn new(first: Vec<u8>) -> Self {
        let hashers = Self::begin(&first);
        let size = first.len() as u64;
        Self {
            first,
            size,
            hashers,
        }
    }

    #[cfg(target_arch = "x86_64")]
    fn begin(first: &[u8]) -> Hashers {
        if !instructions::are_there() {
            return Self::begin_plain(first);
        }
        let mut state = [BEGIN];
        instructions::compress(&mut state, first);
        Hashers::Instructions([state[0], BEGIN])
    }

    #[cfg(not(target_arch = "x86_64"))]
    fn begin(first: &[u8]) -> Hashers {
        Self::begin_plain(first)
    }

    fn begin_plain(first: &[u8]) -> Hashers {
        let mut whole = Context::new(&SHA256);
        whole.update(first);
        Hashers::Contexts(Box::new([whole, Context::new(&SHA256)]))
    }

    /// Adds the next pages.
    pub fn update(&mut self, pages: &[u8]) {
        self.size += pages.len() as u64;
        match &mut self.hashers {
            #[cfg(target_arch = "x86_64")]
            Hashers::Instructions(states) => instructions::compress(states, pages),
            Hashers::Contexts(both) => update_both(both, pages),
        }
    }

    /// The SHA-256 of the file, and of its pages with the first ones moved to the end.
    pub fn finish(self) -> [[u8; 32]; 2] {
        match self.hashers {
            #[cfg(target_arch = "x86_64")]
            Hashers::Instructions([whole, turned]) => {
                let mut turned = [turned];
                instructions::compress(&mut turned, &self.first);
                let mut states = [whole, turned[0]];
                let mut last = [0; BLOCK];
                last[0] = 0x80;
                last[BLOCK - 8..].copy_from_slice(&(self.size * 8).to_be_bytes());
                instructions::compress(&mut states, &last);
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

/// Adds `pages` to both digests, on two threads if the system gives us a second one.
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

#[cfg(target_arch = "x86_64")]
mod instructions {
    use std::arch::is_x86_feature_detected;
    use std::arch::x86_64::*;

    use super::{BLOCK, State};

    const CONSTANTS: [u32; 64] = [
        0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4,
        0xab1c5ed5, 0xd807aa98, 0x12835b01, 0x243185be, 0x550c7dc3, 0x72be5d74, 0x80deb1fe,
        0x9bdc06a7, 0xc19bf174, 0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f,
        0x4a7484aa, 0x5cb0a9dc, 0x76f988da, 0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7,
        0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967, 0x27b70a85, 0x2e1b2138, 0x4d2c6dfc,
        0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85, 0xa2bfe8a1, 0xa81a664b,
        0xc24b8b70, 0xc76c51a3, 0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070, 0x19a4c116,
        0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f, 0x682e6ff3,
        0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7,
        0xc67178f2,
    ];

    /// Whether this processor has the SHA instructions.
    pub fn are_there() -> bool {
        is_x86_feature_detected!("sha")
            && is_x86_feature_detected!("sse4.1")
            && is_x86_feature_detected!("ssse3")
    }

    /// Adds the same `blocks` to every state. Call it only if the instructions `are_there`.
    pub fn compress<const N: usize>(states: &mut [State; N], blocks: &[u8]) {
        assert!(blocks.len() % BLOCK == 0);
        // SAFETY: `TwoDigests` checks first that the instructions exist.
        unsafe { rounds(states, blocks) }
    }

    #[target_feature(enable = "sha,sse4.1,ssse3")]
    unsafe fn rounds<const N: usize>(states: &mut [State; N], blocks: &[u8]) {
        // SAFETY: every pointer refers to 16 valid bytes: half a state, a quarter of a block, four constants.
        unsafe {
            let big_endian = _mm_set_epi64x(0x0c0d_0e0f_0809_0a0b, 0x0405_0607_0001_0203);
            let zero = _mm_setzero_si128();
            // The instructions need a, b, e, f in one register, and c, d, g, h in the other.
            let (mut abef, mut cdgh) = ([zero; N], [zero; N]);
            for lane in 0..N {
                let state = states[lane].as_ptr();
                let low = _mm_shuffle_epi32(_mm_loadu_si128(state.cast()), 0xB1);
                let high = _mm_shuffle_epi32(_mm_loadu_si128(state.add(4).cast()), 0x1B);
                abef[lane] = _mm_alignr_epi8(low, high, 8);
                cdgh[lane] = _mm_blend_epi16(high, low, 0xF0);
            }
            for block in blocks.chunks_exact(BLOCK) {
                let (abef_before, cdgh_before) = (abef, cdgh);
                let mut words = [zero; 4];
                for (place, word) in words.iter_mut().enumerate() {
                    let stored = _mm_loadu_si128(block.as_ptr().add(16 * place).cast());
                    *word = _mm_shuffle_epi8(stored, big_endian);
                }
                for four in CONSTANTS.chunks_exact(4) {
                    let [word, next, third, last] = words;
                    let two = _mm_add_epi32(word, _mm_loadu_si128(four.as_ptr().cast()));
                    let other_two = _mm_shuffle_epi32(two, 0x0E);
                    for lane in 0..N {
                        cdgh[lane] = _mm_sha256rnds2_epu32(cdgh[lane], abef[lane], two);
                    }
                    for lane in 0..N {
                        abef[lane] = _mm_sha256rnds2_epu32(abef[lane], cdgh[lane], other_two);
                    }
                    // Four words that are needed four steps later.
                    let between = _mm_alignr_epi8(last, third, 4);
                    let sum = _mm_add_epi32(_mm_sha256msg1_epu32(word, next), between);
                    words = [next, third, last, _mm_sha256msg2_epu32(sum, last)];
                }
                for lane in 0..N {
                    abef[lane] = _mm_add_epi32(abef[lane], abef_before[lane]);
                    cdgh[lane] = _mm_add_epi32(cdgh[lane], cdgh_before[lane]);
                }
            }
            for lane in 0..N {
                let state = states[lane].as_mut_ptr();
                let low = _mm_shuffle_epi32(abef[lane], 0x1B);
                let high = _mm_shuffle_epi32(cdgh[lane], 0xB1);
                _mm_storeu_si128(state.cast(), _mm_blend_epi16(low, high, 0xF0));
                _mm_storeu_si128(state.add(4).cast(), _mm_alignr_epi8(high, low, 8));
            }
        }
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
            for begin in [TwoDigests::begin, TwoDigests::begin_plain] {
                let mut both = TwoDigests::new(first.to_vec());
                both.hashers = begin(first);
                rest.chunks(piece).for_each(|pages| both.update(pages));
                assert_eq!(
                    both.finish(),
                    [digests::of(&file), digests::of(&[rest, first].concat())]
                );
            }
        }
    }
}
