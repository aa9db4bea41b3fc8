//! The segment in use on a local disk, with zeros written ahead of the log's end.
//!
//! A segment is allocated at its full size, but file systems mark such blocks as unwritten. The first write to a block changes
//! this mark, so its sync also has to commit the file system's journal, and takes up to twice as long. With zeros ahead, one sync
//! pays this price for many blocks. Readers see no difference, because an unwritten block reads as zeros too.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// How many zeros are written at once. More would delay the sync that includes them noticeably.
const AHEAD: usize = 256 << 10;
/// A group of this size gets no zeros after it: writing its blocks twice would cost more than the commit.
const LARGE_GROUP: usize = AHEAD / 4;

static ZEROS: [u8; AHEAD] = [0; AHEAD];

/// A segment that is written from its start to its end.
pub struct SegmentFile {
    file: File,
    /// The allocated size. Zeros never make the file longer.
    size: u64,
    /// The end of the zeros that were written last.
    zeroed: u64,
    /// Whether `sync` waits for the disk. If not, zeros have no use.
    waits: bool,
}

impl SegmentFile {
    /// Opens a segment that has only zeros after the log's end.
    pub fn open(path: &Path, waits: bool) -> io::Result<Self> {
        let file = File::options().write(true).open(path)?;
        let size = file.metadata()?.len();
        Ok(Self {
            file,
            size,
            zeroed: 0,
            waits,
        })
    }

    /// Writes `group` at `offset`, which must be the log's end.
    pub fn write(&mut self, group: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(group, offset)?;
        let end = offset + group.len() as u64;
        if self.waits && end > self.zeroed && group.len() < LARGE_GROUP {
            let count = self.size.saturating_sub(end).min(AHEAD as u64);
            self.file.write_all_at(&ZEROS[..count as usize], end)?;
            self.zeroed = end + count;
        }
        Ok(())
    }

    /// Waits until the written data is on stable storage.
    pub fn sync(&self) -> io::Result<()> {
        if self.waits {
            self.file.sync_data()
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{AHEAD, LARGE_GROUP, SegmentFile};
    use std::fs;

    #[test]
    fn zeros_neither_overwrite_the_log_nor_make_the_segment_longer() {
        let path = std::env::temp_dir().join(format!("segment-{}", std::process::id()));
        let size = 3 * AHEAD;
        let mut expected = vec![0xEE; 100];
        fs::write(&path, [&expected[..], &vec![0; size - 100]].concat()).unwrap();
        let mut segment = SegmentFile::open(&path, true).unwrap();
        let lengths = [8, AHEAD, 4000, LARGE_GROUP - 1, LARGE_GROUP, 50_000];
        for (number, length) in (1..=9).zip(lengths.into_iter().cycle()) {
            let group = vec![number; length];
            segment.write(&group, expected.len() as u64).unwrap();
            expected.extend(group);
            let mut whole = expected.clone();
            whole.resize(size.max(expected.len()), 0);
            assert!(fs::read(&path).unwrap() == whole, "after group {number}");
        }
        fs::remove_file(path).unwrap();
    }
}
