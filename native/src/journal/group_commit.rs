//! Group commit for the WAL. All entries submitted during one sync form the next group, which is persisted with a
//! single write and a single sync.
//!
//! ```text
//! ... entry n, entry n+1, ..., state {term, vote, commit: index of last entry}     one group
//! ```
//!
//! Entries are encoded into a buffer on submission, and the journal thread then takes the whole buffer. When a group
//! fills the current segment, a new segment is started after that group, beginning with the rolling checksum, the
//! metadata and the hard state.

use std::io;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use super::frames::{Encoder, Kind, State};
use super::timings::Timings;
use super::watermark::Watermark;

/// The maximum buffer capacity retained between group commits, in bytes. Any excess is freed.
const KEPT_BUFFER: usize = 4 << 20;

/// The WAL segment files, which are accessed only by the journal thread.
pub trait Segments: Send + 'static {
    /// Writes `data` to the current segment at `offset`.
    fn write(&mut self, data: &[u8], offset: u64) -> io::Result<()>;
    /// Waits until the written data is on stable storage.
    fn sync(&mut self) -> io::Result<()>;
    /// Starts creating the next segment ahead of time.
    fn prepare(&mut self) -> io::Result<()>;
    /// Ends the current segment after `used` bytes and switches to a new segment that starts with `head`.
    fn cut(&mut self, head: &[u8], first_index: u64, used: u64) -> io::Result<()>;
}

/// The position and state from which writing to a WAL resumes.
pub struct Start {
    /// The offset of the end of the data in the current segment.
    pub offset: u64,
    /// The rolling checksum at `offset`.
    pub checksum: u32,
    /// The encoded member and cluster IDs.
    pub metadata: Vec<u8>,
    /// The Raft hard state before the first group commit.
    pub state: State,
    /// The index of the last entry.
    pub last_index: u64,
    /// The segment size in bytes at which a new segment is started.
    pub segment_size: u64,
}

/// Submitted entries that are waiting to be written by the journal thread.
struct Pending {
    encoder: Encoder,
    frames: Vec<u8>,
    state: State,
    last_index: u64,
    submission: u64,
    begins_segment: bool,
    closing: bool,
    /// Whether the journal thread is waiting on `arrived`. It is tracked because notifying a condition variable costs a
    /// system call even if no thread is waiting.
    is_awaited: bool,
}

struct Shared {
    watermark: Arc<Watermark>,
    timings: Timings,
    pending: Mutex<Pending>,
    arrived: Condvar,
}

/// A WAL writer that runs on a dedicated thread.
pub struct Writer {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Writer {
    /// Starts the journal thread. `bounds` contains the bucket boundaries of the latency histograms.
    pub fn start(segments: impl Segments, start: Start, bounds: Vec<f64>) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            watermark: Arc::default(),
            timings: Timings::new(bounds),
            pending: Mutex::new(Pending {
                encoder: Encoder::new(start.checksum),
                frames: Vec::new(),
                state: start.state,
                last_index: start.last_index,
                submission: 0,
                begins_segment: false,
                closing: false,
                is_awaited: false,
            }),
            arrived: Condvar::new(),
        });
        let thread = thread::Builder::new().name("journal".into()).spawn({
            let shared = shared.clone();
            move || {
                let work = AssertUnwindSafe(|| shared.write_groups(segments, &start));
                match catch_unwind(work) {
                    Ok(Ok(())) => {}
                    Ok(Err(problem)) => shared.watermark.fail(problem),
                    Err(_) => shared
                        .watermark
                        .fail(io::Error::other("the journal's thread panicked")),
                }
            }
        })?;
        Ok(Self {
            shared,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Returns the durability watermark.
    pub fn watermark(&self) -> &Arc<Watermark> {
        &self.shared.watermark
    }

    /// Returns the WAL write and sync latency measurements.
    pub fn timings(&self) -> &Timings {
        &self.shared.timings
    }

    /// Returns the index of the most recently submitted entry.
    pub fn last_index(&self) -> u64 {
        self.shared.pending().last_index
    }

    /// Appends entries to the WAL. Returns the index of the last entry and the sequence number of this submission. The
    /// entries are durable once the durability watermark reaches that number.
    pub fn submit<'a>(&self, entries: impl Iterator<Item = (Kind, &'a [u8])>) -> (u64, u64) {
        self.add(|pending| {
            for (kind, data) in entries {
                pending.last_index += 1;
                pending.encoder.entry(
                    &mut pending.frames,
                    kind,
                    pending.state.term,
                    pending.last_index,
                    data,
                );
            }
        })
    }

    /// Appends a Raft snapshot record. `snapshot` must already be encoded.
    pub fn note_snapshot(&self, snapshot: &[u8]) {
        self.add(|pending| pending.encoder.snapshot(&mut pending.frames, snapshot));
    }

    /// Starts a new segment after the entries submitted so far, even if the current segment is not full.
    pub fn begin_segment(&self) {
        self.add(|pending| pending.begins_segment = true);
    }

    /// Flushes all submitted entries and stops the journal thread.
    pub fn close(&self) {
        self.shared.pending().closing = true;
        self.shared.arrived.notify_one();
        let thread = self
            .thread
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(thread) = thread {
            let _ = thread.join(); // The result can be ignored because the thread catches its own panics.
        }
    }

    fn add(&self, change: impl FnOnce(&mut Pending)) -> (u64, u64) {
        let mut pending = self.shared.pending();
        change(&mut pending);
        pending.submission = self.shared.watermark.submit();
        let added = (pending.last_index, pending.submission);
        let is_awaited = mem::take(&mut pending.is_awaited);
        drop(pending); // Release the lock before notifying so that the woken thread does not block on it.
        if is_awaited {
            self.shared.arrived.notify_one();
        }
        added
    }
}

impl Shared {
    fn write_groups(&self, mut segments: impl Segments, start: &Start) -> io::Result<()> {
        let (mut group, mut head) = (Vec::new(), Vec::new());
        let (mut offset, mut taken, mut prepared) = (start.offset, 0, false);
        loop {
            let mut pending = self.pending();
            while pending.submission == taken && !pending.closing {
                pending.is_awaited = true;
                pending = self
                    .arrived
                    .wait(pending)
                    .unwrap_or_else(PoisonError::into_inner);
            }
            if pending.submission == taken || self.watermark.failure().is_some() {
                return Ok(());
            }
            taken = pending.submission;
            pending.take(&mut group);
            let next_index = pending.last_index + 1;
            let used = offset + group.len() as u64;
            if mem::take(&mut pending.begins_segment) || used >= start.segment_size {
                pending.begin_segment(&mut head, &start.metadata);
            }
            drop(pending);

            if !group.is_empty() {
                let begun = Instant::now();
                segments.write(&group, offset)?;
                let written = Instant::now();
                segments.sync()?;
                self.timings
                    .wrote(group.len(), written - begun, written.elapsed());
                group.clear();
                group.shrink_to(KEPT_BUFFER);
            }
            offset = used;
            self.watermark.reach(taken);

            if offset >= start.segment_size / 2 && !prepared {
                segments.prepare()?;
                prepared = true;
            }
            if !head.is_empty() {
                segments.cut(&head, next_index, offset)?;
                (offset, prepared) = (head.len() as u64, false);
                head.clear();
            }
        }
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pending {
    /// Moves the pending frames into `group`, which must be empty, and appends a hard state record if the commit index
    /// has changed.
    fn take(&mut self, group: &mut Vec<u8>) {
        if self.last_index != self.state.commit {
            self.state.commit = self.last_index;
            self.encoder.state(&mut self.frames, self.state);
        }
        mem::swap(&mut self.frames, group);
    }

    fn begin_segment(&mut self, head: &mut Vec<u8>, metadata: &[u8]) {
        self.encoder.checksum(head);
        self.encoder.metadata(head, metadata);
        self.encoder.state(head, self.state);
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use super::{Segments, Start, Writer};
    use crate::journal::frames::{Kind, State};

    /// In-memory WAL storage for tests. Writes fail once the total size exceeds `room` bytes.
    struct Memory {
        written: Arc<Mutex<Vec<u8>>>,
        room: usize,
    }

    impl Segments for Memory {
        fn write(&mut self, data: &[u8], offset: u64) -> io::Result<()> {
            let mut written = self.written.lock().unwrap();
            assert_eq!(written.len() as u64, offset);
            written.extend_from_slice(data);
            if written.len() > self.room {
                Err(io::ErrorKind::StorageFull.into())
            } else {
                Ok(())
            }
        }
        fn sync(&mut self) -> io::Result<()> {
            Ok(())
        }
        fn prepare(&mut self) -> io::Result<()> {
            Ok(())
        }
        fn cut(&mut self, head: &[u8], _: u64, _: u64) -> io::Result<()> {
            *self.written.lock().unwrap() = head.to_vec();
            Ok(())
        }
    }

    fn log(room: usize, segment_size: u64) -> (Writer, Arc<Mutex<Vec<u8>>>) {
        let written = Arc::new(Mutex::new(Vec::new()));
        let state = State {
            term: 2,
            vote: 1,
            commit: 0,
        };
        let start = Start {
            offset: 0,
            checksum: 0,
            metadata: vec![8, 1],
            state,
            last_index: 0,
            segment_size,
        };
        (
            Writer::start(
                Memory {
                    written: written.clone(),
                    room,
                },
                start,
                vec![1.0],
            )
            .unwrap(),
            written,
        )
    }

    #[test]
    fn what_was_submitted_is_written_at_the_latest_when_it_closes() {
        let (log, written) = log(usize::MAX, u64::MAX);
        for _ in 0..1000 {
            log.submit([(Kind::Normal, &b"request"[..])].into_iter());
        }
        log.close();
        assert_eq!((log.watermark().durable(), log.last_index()), (1000, 1000));
        assert_eq!(
            log.timings().totals().written,
            written.lock().unwrap().len() as u64
        );
    }

    #[test]
    fn after_a_failure_nothing_more_is_durable() {
        let (log, _) = log(100, u64::MAX);
        let (_, first) = log.submit([(Kind::Normal, &b"small"[..])].into_iter());
        assert!(log.watermark().wait(first));
        let (_, second) = log.submit([(Kind::Normal, &[1; 100][..])].into_iter());
        assert!(!log.watermark().wait(second));
        let (_, third) = log.submit([].into_iter());
        assert!(!log.watermark().wait(third));
        log.close();
    }

    #[test]
    fn a_full_segment_is_followed_by_one_with_a_head() {
        let (log, written) = log(usize::MAX, 200);
        let (_, submission) = log.submit([(Kind::Normal, &[1; 200][..])].into_iter());
        assert!(log.watermark().wait(submission));
        log.close();
        assert_eq!(written.lock().unwrap()[8..10], [8, 4]); // The new segment starts with a checksum record.
    }
}
