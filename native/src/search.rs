//! Searches a large file for byte strings. The Python implementation is in `sources/lookup.py`.
//!
//! The file is read rather than memory-mapped, because copying is faster than mapping pages when a gigabyte of data is
//! read only once.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::num::NonZero;
use std::os::unix::fs::FileExt;
use std::panic;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use memchr::memmem::Finder;

/// The number of bytes that a thread reads at a time. A chunk must be small enough to stay in the CPU cache until it
/// has been searched.
const PIECE: usize = 256 << 10;
/// The minimum amount of data per search thread. Below this size, starting a thread costs more time than it saves.
const WORTH_A_THREAD: u64 = 16 << 20;
const PAGE: usize = 4096;
/// The maximum number of search threads. Additional threads would be limited by memory bandwidth.
const MOST_THREADS: u64 = 4;

/// Searches the first `size` bytes of `file` for any of the `wanted` byte strings and returns the first `limit` offsets
/// in ascending order. A match may be omitted if it overlaps an earlier match of the same string.
pub fn places(file: &File, size: u64, wanted: &[&[u8]], limit: usize) -> io::Result<Vec<u64>> {
    let processors = thread::available_parallelism().map_or(1, NonZero::get) as u64;
    let threads = (size / WORTH_A_THREAD).clamp(1, processors.min(MOST_THREADS));
    let search = Search {
        file,
        size,
        finders: wanted.iter().map(Finder::new).collect(),
        limit,
        piece: PIECE,
        next: AtomicU64::new(0),
    };
    search.on(threads)
}

struct Search<'a> {
    file: &'a File,
    size: u64,
    finders: Vec<Finder<'a>>,
    limit: usize,
    piece: usize,
    /// The offset of the next unclaimed chunk. Threads claim chunks in order so that the file is read sequentially.
    next: AtomicU64,
}

impl Search<'_> {
    fn on(&self, threads: u64) -> io::Result<Vec<u64>> {
        let mut found = thread::scope(|scope| {
            let others: Vec<_> = (1..threads)
                .map(|_| scope.spawn(|| self.pieces()))
                .collect();
            let mut found = self.pieces()?;
            for other in others {
                let more = other.join().unwrap_or_else(|why| panic::resume_unwind(why));
                found.extend(more?);
            }
            Ok::<_, io::Error>(found)
        })?;
        found.sort_unstable();
        found.truncate(self.limit);
        Ok(found)
    }

    /// Claims and searches chunks until the file is exhausted or enough matches have been found.
    fn pieces(&self) -> io::Result<Vec<u64>> {
        let longest = self
            .finders
            .iter()
            .map(|each| each.needle().len())
            .max()
            .unwrap_or(0);
        // The buffer is longer than a chunk because a match can span two chunks. It is page-aligned because a large
        // `Vec` starts a few bytes past a page boundary, and some CPUs take three times as long to copy file data to
        // such an address.
        let mut memory = vec![0; PAGE + self.piece + longest];
        let start = memory.as_ptr().align_offset(PAGE);
        let buffer = &mut memory[start..][..self.piece + longest];
        let mut found = Vec::new();
        while found.len() < self.limit {
            let start = self.next.fetch_add(self.piece as u64, Ordering::Relaxed);
            if start >= self.size {
                return Ok(found);
            }
            let data = self.read(buffer, start)?;
            for finder in &self.finders {
                let end = (self.piece + finder.needle().len()).saturating_sub(1);
                let places = finder.find_iter(&data[..end.min(data.len())]);
                found.extend(places.map(|place| start + place as u64));
            }
        }
        self.next.fetch_max(self.size, Ordering::Relaxed);
        Ok(found)
    }

    /// Reads from offset `start` until `buffer` is full or the end of the searched data is reached.
    fn read<'b>(&self, buffer: &'b mut [u8], start: u64) -> io::Result<&'b [u8]> {
        let wanted = buffer.len().min((self.size - start) as usize);
        let mut done = 0;
        while done < wanted {
            match self
                .file
                .read_at(&mut buffer[done..wanted], start + done as u64)
            {
                Ok(0) => break, // The file was truncated.
                Ok(size) => done += size,
                Err(problem) if problem.kind() == ErrorKind::Interrupted => {}
                Err(problem) => return Err(problem),
            }
        }
        Ok(&buffer[..done])
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::fuzz::nameless_file;

    #[test]
    fn every_place_is_found_wherever_a_piece_ends() {
        let mut file = nameless_file();
        file.write_all(b"one two, one three; twofold one -- two")
            .unwrap();
        for (piece, threads) in [(100, 1), (1, 1), (2, 3), (7, 2), (9, 4)] {
            let places = |wanted: &[&[u8]], limit| {
                let search = Search {
                    file: &file,
                    size: 31, // The rest of the file is excluded from the search.
                    finders: wanted.iter().map(Finder::new).collect(),
                    limit,
                    piece,
                    next: AtomicU64::new(0),
                };
                search.on(threads).unwrap()
            };
            assert_eq!(places(&[b"one"], 9), [0, 9, 28]);
            assert_eq!(places(&[b"two", b"one"], 9), [0, 4, 9, 20, 28]);
            assert_eq!(places(&[b"two", b"one"], 2), [0, 4]);
            assert!(places(&[b"four"], 9).is_empty());
        }
        assert!(super::places(&file, 0, &[b"one"], 9).unwrap().is_empty());
    }
}
