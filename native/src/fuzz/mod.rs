//! Fuzz tests and their helpers. `make test` runs each test briefly, and `make fuzz` runs each for `FUZZ_SECONDS`.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::env;
use std::fs::{self, File};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

mod files;
mod points;

/// A deterministic, seeded pseudorandom number generator.
pub struct Chance(pub u64);

impl Chance {
    /// Returns the next pseudorandom number.
    pub fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 11
    }

    /// Returns a random number less than `limit`.
    pub fn below(&mut self, limit: usize) -> usize {
        self.next() as usize % limit.max(1)
    }

    /// Returns true with a probability of 1 in `number`.
    pub fn is_one_in(&mut self, number: usize) -> bool {
        self.below(number) == 0
    }

    /// Returns up to `longest` random bytes.
    pub fn bytes(&mut self, longest: usize) -> Vec<u8> {
        (0..self.below(longest + 1))
            .map(|_| self.next() as u8)
            .collect()
    }
}

/// Returns the CPU time used by the current thread.
pub fn processor_time() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the pointer refers to a valid local `timespec`.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// An allocator that tracks the memory allocated by each thread, for `allocated_bytes`.
struct Counting;

thread_local! {
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
}

/// Returns the number of bytes that this thread has allocated and not freed. Memory freed by another thread is not
/// subtracted.
pub fn allocated_bytes() -> usize {
    ALLOCATED.get()
}

// SAFETY: all allocation and deallocation is delegated to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let _ = ALLOCATED.try_with(|bytes| bytes.set(bytes.get().wrapping_add(layout.size())));
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        let _ = ALLOCATED.try_with(|bytes| bytes.set(bytes.get().wrapping_sub(layout.size())));
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(place, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Creates an unlinked temporary file.
pub fn nameless_file() -> File {
    static MADE: AtomicU64 = AtomicU64::new(0);
    let number = MADE.fetch_add(1, Ordering::Relaxed);
    let path = env::temp_dir().join(format!("backstay-test-{}-{number}", std::process::id()));
    let mut how = File::options();
    let file = how.read(true).write(true).create_new(true).open(&path);
    fs::remove_file(path).unwrap();
    file.unwrap()
}

/// Runs `one` with successive seeds, either `count` times or for `FUZZ_SECONDS`, and returns the number of runs.
///
/// A failure prints its seed. Set `FUZZ_SEED` to that value to reproduce it.
pub fn repeat(count: u64, one: impl Fn(u64)) -> u64 {
    let read = |name: &str| {
        env::var(name)
            .ok()
            .and_then(|text| text.parse::<u64>().ok())
    };
    if let Some(seed) = read("FUZZ_SEED") {
        one(seed);
        return 1;
    }
    let (begun, wanted) = (
        Instant::now(),
        read("FUZZ_SECONDS").map(Duration::from_secs),
    );
    let first = if wanted.is_some() {
        begun.elapsed().as_nanos() as u64 ^ u64::from(std::process::id()) << 32
    } else {
        0
    };
    let mut done = 0;
    while wanted.map_or(done < count, |wanted| begun.elapsed() < wanted) {
        done += 1;
        let seed = first + 2 * done + 1;
        assert!(
            catch_unwind(AssertUnwindSafe(|| one(seed))).is_ok(),
            "FUZZ_SEED={seed} repeats this failure"
        );
    }
    done
}
