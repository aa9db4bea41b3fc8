//! Group commit: everything that is submitted during one sync forms the next group, with one write and one sync.
//!
//! ```text
//! ... entry n, entry n+1, ..., state {term, vote, commit: the last of them}        one group
//! ```
//!
//! Entries are framed when they are submitted, into a buffer that the journal's thread then takes as a whole. After the group
//! that exceeds the size of its segment, the next segment begins, with the running checksum, the metadata and the state.

use std::io;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use super::frames::{Encoder, Kind, State};
use super::timings::Timings;
use super::watermark::Watermark;

/// If the buffer has grown beyond this size, its memory is freed.
const KEPT_BUFFER: usize = 4 << 20;

/// The files of the log. Only the journal's thread uses them.
pub trait Segments: Send + 'static {
    /// Writes to the current segment.
    fn write(&mut self, data: &[u8], offset: u64) -> io::Result<()>;
    /// Waits until the written data is on stable storage.
    fn sync(&mut self) -> io::Result<()>;
    /// Starts to create the next segment.
    fn prepare(&mut self) -> io::Result<()>;
    /// Continues in a new segment that begins with `head`; the old one ends after `used` bytes.
    fn cut(&mut self, head: &[u8], first_index: u64, used: u64) -> io::Result<()>;
}

/// The position from which a log continues.
pub struct Start {
    /// The end of the data in the current segment.
    pub offset: u64,
    /// The running checksum there.
    pub checksum: u32,
    /// The IDs of the member and the cluster, in encoded form.
    pub metadata: Vec<u8>,
    /// The hard state before the first group.
    pub state: State,
    /// The index of the last entry.
    pub last_index: u64,
    /// When a segment reaches this size, the next one begins.
    pub segment_size: u64,
}

/// Submitted entries that the journal's thread has not taken yet.
struct Pending {
    encoder: Encoder,
    frames: Vec<u8>,
    state: State,
    last_index: u64,
    submission: u64,
    begins_segment: bool,
    closing: bool,
    /// The journal's thread waits for `arrived`. A notification costs a system call, even if nobody waits.
    is_awaited: bool,
}

struct Shared {
    watermark: Arc<Watermark>,
    timings: Timings,
    pending: Mutex<Pending>,
    arrived: Condvar,
}

/// A log that a thread of its own writes.
pub struct Writer {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Writer {
    /// Starts the thread. `bounds` are those of the histograms.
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

    /// The journal's progress.
    pub fn watermark(&self) -> &Arc<Watermark> {
        &self.shared.watermark
    }

    /// How long the log has waited for the disk.
    pub fn timings(&self) -> &Timings {
        &self.shared.timings
    }

    /// The index of the newest submitted entry.
    pub fn last_index(&self) -> u64 {
        self.shared.pending().last_index
    }

    /// Appends entries; returns the index of the last one, and the number that the gate reaches when they are durable.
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

    /// Appends the record about a raft snapshot, in encoded form.
    pub fn note_snapshot(&self, snapshot: &[u8]) {
        self.add(|pending| pending.encoder.snapshot(&mut pending.frames, snapshot));
    }

    /// Begins a new segment after everything that was submitted, even if the current one is not full.
    pub fn begin_segment(&self) {
        self.add(|pending| pending.begins_segment = true);
    }

    /// Writes all submitted entries and ends the thread.
    pub fn close(&self) {
        self.shared.pending().closing = true;
        self.shared.arrived.notify_one();
        let thread = self
            .thread
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(thread) = thread {
            let _ = thread.join(); // the thread catches its own panics
        }
    }

    fn add(&self, change: impl FnOnce(&mut Pending)) -> (u64, u64) {
        let mut pending = self.shared.pending();
        change(&mut pending);
        pending.submission = self.shared.watermark.submit();
        let added = (pending.last_index, pending.submission);
        let is_awaited = mem::take(&mut pending.is_awaited);
        drop(pending); // first, or the woken thread would have to wait for the lock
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
    /// Moves everything into the empty `group`, followed by the state if it has changed.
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

    /// Stores what was written; fails when it has `room` bytes.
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
        assert_eq!(written.lock().unwrap()[8..10], [8, 4]); // a checksum record
    }
}
