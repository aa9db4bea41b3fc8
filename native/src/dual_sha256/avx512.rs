//! Computes two SHA-256 digests in two vector lanes, for Xeon CPUs that have AVX-512 but no SHA extensions. Both
//! digests process the same blocks, so they share the message schedule. Names follow FIPS 180-4, section 6.2.2.
//!
//! The two required AVX-512 instructions are written in inline assembly because their intrinsics were not available
//! before Rust 1.89.

use std::arch::x86_64::*;
use std::arch::{asm, is_x86_feature_detected};

use super::kernel::{BLOCK, CONSTANTS, Compress, State};

/// The number of blocks whose message schedules are computed in parallel.
const GROUP: usize = 8;
// Truth tables for the three ternary logic functions that SHA-256 uses.
const PARITY: u8 = 0x96;
const CHOICE: u8 = 0xCA;
const MAJORITY: u8 = 0xE8;

/// Returns the AVX-512 compression function, or None if the CPU does not support the required instructions.
pub fn detect() -> Option<Compress> {
    let are_there = is_x86_feature_detected!("avx2")
        && is_x86_feature_detected!("avx512f")
        && is_x86_feature_detected!("avx512vl");
    // SAFETY: the function is only returned if the CPU supports the required instructions.
    are_there.then_some(|states, blocks| unsafe { compress(states, blocks) })
}

#[target_feature(enable = "avx2")]
unsafe fn compress(states: &mut [State; 2], blocks: &[u8]) {
    // SAFETY: the caller has checked that the CPU supports these instructions, and none of them accesses memory.
    unsafe {
        let mut hash = [_mm_setzero_si128(); 8];
        for (at, word) in hash.iter_mut().enumerate() {
            *word = _mm_set_epi32(0, 0, states[1][at] as i32, states[0][at] as i32);
        }
        let mut schedules = [[0; GROUP]; 64];
        for group in blocks.chunks(GROUP * BLOCK) {
            schedule(group, &mut schedules);
            for block in 0..group.len() / BLOCK {
                let mut working = hash;
                for eight in schedules.as_chunks::<8>().0 {
                    for words in eight {
                        working = round(working, _mm_set1_epi32(words[block] as i32));
                    }
                }
                for (word, added) in hash.iter_mut().zip(working) {
                    *word = _mm_add_epi32(*word, added);
                }
            }
        }
        for (at, word) in hash.into_iter().enumerate() {
            states[0][at] = _mm_extract_epi32::<0>(word) as u32;
            states[1][at] = _mm_extract_epi32::<1>(word) as u32;
        }
    }
}

/// Computes the message schedule, setting `words[t][n]` to the round constant plus the schedule word of round `t` for
/// block `n` of `group`.
#[inline(always)]
fn schedule(group: &[u8], words: &mut [[u32; GROUP]; 64]) {
    for (n, block) in group.as_chunks::<BLOCK>().0.iter().enumerate() {
        for (t, bytes) in block.as_chunks::<4>().0.iter().enumerate() {
            words[t][n] = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
        }
    }
    for t in 16..64 {
        words[t] = std::array::from_fn(|n| {
            let (early, late) = (words[t - 15][n], words[t - 2][n]);
            let sigma0 = early.rotate_right(7) ^ early.rotate_right(18) ^ (early >> 3);
            let sigma1 = late.rotate_right(17) ^ late.rotate_right(19) ^ (late >> 10);
            let sum = words[t - 16][n].wrapping_add(words[t - 7][n]);
            sum.wrapping_add(sigma0).wrapping_add(sigma1)
        });
    }
    for (row, constant) in words.iter_mut().zip(CONSTANTS) {
        *row = row.map(|word| word.wrapping_add(constant));
    }
}

#[inline(always)]
unsafe fn round([a, b, c, d, e, f, g, h]: [__m128i; 8], word: __m128i) -> [__m128i; 8] {
    // SAFETY: the caller of `compress` has checked CPU support, and these instructions do not access memory.
    unsafe {
        let sum0 = logic::<PARITY>(rotated::<2>(a), rotated::<13>(a), rotated::<22>(a));
        let sum1 = logic::<PARITY>(rotated::<6>(e), rotated::<11>(e), rotated::<25>(e));
        let chosen = _mm_add_epi32(_mm_add_epi32(h, word), logic::<CHOICE>(e, f, g));
        let t1 = _mm_add_epi32(chosen, sum1);
        let t2 = _mm_add_epi32(sum0, logic::<MAJORITY>(a, b, c));
        [
            _mm_add_epi32(t1, t2),
            a,
            b,
            c,
            _mm_add_epi32(d, t1),
            e,
            f,
            g,
        ]
    }
}

/// Rotates each lane of `words` right by `BITS` bits.
#[inline(always)]
unsafe fn rotated<const BITS: u8>(words: __m128i) -> __m128i {
    let result;
    // SAFETY: the caller of `compress` has checked CPU support, and this instruction does not access memory.
    unsafe {
        asm!(
            "vprord {}, {}, {}",
            lateout(xmm_reg) result, in(xmm_reg) words, const BITS,
            options(pure, nomem, nostack, preserves_flags),
        );
    }
    result
}

/// Applies the ternary logic function with the truth table `TABLE` to each bit.
#[inline(always)]
unsafe fn logic<const TABLE: u8>(mut x: __m128i, y: __m128i, z: __m128i) -> __m128i {
    // SAFETY: the caller of `compress` has checked CPU support, and this instruction does not access memory.
    unsafe {
        asm!(
            "vpternlogd {}, {}, {}, {}",
            inout(xmm_reg) x, in(xmm_reg) y, in(xmm_reg) z, const TABLE,
            options(pure, nomem, nostack, preserves_flags),
        );
    }
    x
}
