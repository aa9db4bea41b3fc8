//! Writes the active WAL segment on a local disk, zero-filling the blocks ahead of the write position.
//!
//! Segments are preallocated at full size, but file systems mark preallocated blocks as unwritten. The first write to a
//! block clears that flag, so the following sync must also commit the file system's journal and takes up to twice as
//! long. Writing zeros ahead amortises this cost over many blocks. Readers are unaffected because unwritten blocks also
//! read as zeros.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The number of zero bytes written ahead at a time. A larger value would noticeably delay the sync that flushes them.
const AHEAD: usize = 256 << 10;
/// Writes of this size or larger skip zero-filling, because writing their blocks twice would cost more than committing
/// the file system's journal.
const LARGE_GROUP: usize = AHEAD / 4;

static ZEROS: [u8; AHEAD] = [0; AHEAD];

/// A WAL segment file that is written sequentially.
pub struct SegmentFile {
    file: File,
    /// The allocated file size. Zero-filling never extends the file beyond this size.
    size: u64,
    /// The offset up to which the file has been zero-filled.
    zeroed: u64,
    /// Whether `sync` flushes to disk. If it does not, zero-filling is unnecessary and is skipped.
    waits: bool,
}

impl SegmentFile {
    /// Opens a segment file. The file must contain only zeros after the end of the WAL data.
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

    /// Writes `group` at `offset`, which must be the current end of the WAL data.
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

    /// Waits until the written data is on stable storage. Returns immediately if syncing was disabled (`waits` is
    /// false) when the file was opened.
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
