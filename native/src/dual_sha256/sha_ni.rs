//! Computes two SHA-256 digests using the x86 SHA extensions. Each round depends on the previous one, so the two
//! digests are interleaved to hide the latency.

use std::arch::is_x86_feature_detected;
use std::arch::x86_64::*;

use super::kernel::{BLOCK, CONSTANTS, Compress, State};

/// Returns the SHA-NI compression function, or None if the CPU does not support the required instructions.
pub fn detect() -> Option<Compress> {
    let are_there = is_x86_feature_detected!("sha")
        && is_x86_feature_detected!("sse4.1")
        && is_x86_feature_detected!("ssse3");
    // SAFETY: the function is only returned if the CPU supports the required instructions.
    are_there.then_some(|states, blocks| unsafe { rounds(states, blocks) })
}

#[target_feature(enable = "sha,sse4.1,ssse3")]
unsafe fn rounds<const N: usize>(states: &mut [State; N], blocks: &[u8]) {
    // SAFETY: every pointer refers to 16 valid bytes, which are half of a state, a quarter of a block or four
    // constants.
    unsafe {
        let big_endian = _mm_set_epi64x(0x0c0d_0e0f_0809_0a0b, 0x0405_0607_0001_0203);
        let zero = _mm_setzero_si128();
        // The SHA instructions expect a, b, e and f in one register, and c, d, g and h in the other.
        let (mut abef, mut cdgh) = ([zero; N], [zero; N]);
        for lane in 0..N {
            let state = states[lane].as_ptr();
            let low = _mm_shuffle_epi32(_mm_loadu_si128(state.cast()), 0xB1);
            let high = _mm_shuffle_epi32(_mm_loadu_si128(state.add(4).cast()), 0x1B);
            abef[lane] = _mm_alignr_epi8(low, high, 8);
            cdgh[lane] = _mm_blend_epi16(high, low, 0xF0);
        }
        for block in blocks.as_chunks::<BLOCK>().0 {
            let (abef_before, cdgh_before) = (abef, cdgh);
            let mut words = [zero; 4];
            for (place, word) in words.iter_mut().enumerate() {
                let stored = _mm_loadu_si128(block.as_ptr().add(16 * place).cast());
                *word = _mm_shuffle_epi8(stored, big_endian);
            }
            for four in CONSTANTS.as_chunks::<4>().0 {
                let [word, next, third, last] = words;
                let two = _mm_add_epi32(word, _mm_loadu_si128(four.as_ptr().cast()));
                let other_two = _mm_shuffle_epi32(two, 0x0E);
                for lane in 0..N {
                    cdgh[lane] = _mm_sha256rnds2_epu32(cdgh[lane], abef[lane], two);
                }
                for lane in 0..N {
                    abef[lane] = _mm_sha256rnds2_epu32(abef[lane], cdgh[lane], other_two);
                }
                // Compute the four message schedule words that are needed four iterations later.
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
