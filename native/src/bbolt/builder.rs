//! Writes a bucket as a new B+ tree of fully packed pages. The Python implementation in `formats/bbolt/builder.py`
//! produces identical output.

use super::page::{BRANCH, ELEMENT, Element, HEADER, LEAF, LONGEST_KEY};
use crate::checksum;

const MOST_ELEMENTS: usize = 65534;

/// The first key and page number of each page on one level of the tree. The layout is compact because a large database
/// has millions of pages.
#[derive(Default)]
struct Level {
    keys: Vec<u8>,
    sizes: Vec<u16>,
    pages: Vec<u64>,
}

impl Level {
    fn push(&mut self, key: &[u8], page: u64) {
        self.keys.extend_from_slice(key);
        self.sizes.push(key.len() as u16); // The length is at most `LONGEST_KEY`, so it fits in a `u16`.
        self.pages.push(page);
    }
}

/// The progress of writing the branch pages above the pages in `level`.
struct Branches {
    level: Level,
    /// The end index (exclusive) of the children of each branch that has not been written yet. The list is in reverse
    /// order so that the next branch can be popped from the end.
    ends: Vec<usize>,
    /// The index of the next branch's first child, and the offset of that child's key.
    done: (usize, usize),
    above: Level,
}

impl Branches {
    /// Packs the pages of `level` into branches. Each branch gets at least two children, because bbolt panics on a
    /// later deletion if a branch has only one.
    fn over(level: Level, page_size: usize) -> Self {
        let mut ends = Vec::new();
        let (mut size, mut begun) = (HEADER, 0);
        for (place, &key) in level.sizes.iter().enumerate() {
            let grown = ELEMENT + usize::from(key);
            let count = place - begun;
            if count >= 2 && (size + grown > page_size || count >= MOST_ELEMENTS) {
                ends.push(place);
                (size, begun) = (HEADER, place);
            }
            size += grown;
        }
        let all = level.pages.len();
        if all - begun == 1
            && let Some(last) = ends.pop()
        {
            let before = ends.last().copied().unwrap_or(0);
            if last - before > 2 {
                ends.push(last - 1);
            }
        }
        ends.push(all);
        ends.reverse();
        Self {
            level,
            ends,
            done: (0, 0),
            above: Level::default(),
        }
    }
}

/// Writes the B+ trees of buckets sequentially.
pub struct TreeWriter {
    page_size: usize,
    next_page: u64,
    /// Completed pages that the caller has not consumed yet.
    written: Vec<u8>,
    /// The key and value sizes of the elements in the current leaf. Their bytes are in `data`.
    sizes: Vec<(u32, u32)>,
    data: Vec<u8>,
    flags: u32,
    previous: Vec<u8>,
    leaves: Level,
    branches: Option<Branches>,
    /// The checksum that etcd reports as its hash: the CRC-32C of all elements other than buckets.
    pub hash: u32,
    /// The number of elements added, excluding buckets.
    pub count: u64,
}

impl TreeWriter {
    /// Creates a writer that numbers its pages starting at `next_page`.
    pub fn new(page_size: usize, next_page: u64) -> Self {
        Self {
            page_size,
            next_page,
            written: Vec::new(),
            sizes: Vec::new(),
            data: Vec::new(),
            flags: 0,
            previous: Vec::new(),
            leaves: Level::default(),
            branches: None,
            hash: 0,
            count: 0,
        }
    }

    /// Returns the number of the next page to be written.
    pub fn next_page(&self) -> u64 {
        self.next_page
    }

    /// Returns the pages completed since the last call to `forget`.
    pub fn written(&self) -> &[u8] {
        &self.written
    }

    /// Discards the completed pages once the caller has consumed them.
    pub fn forget(&mut self) {
        self.written.clear();
    }

    /// Starts the next tree from leaf pages that have already been written. `leaves` contains the first key and page
    /// number of each leaf, and new pages are numbered from `next_page`.
    pub fn go_on_from<'a>(
        &mut self,
        leaves: impl Iterator<Item = (&'a [u8], u64)>,
        next_page: u64,
    ) {
        leaves.for_each(|(key, page)| self.leaves.push(key, page));
        self.next_page = next_page;
    }

    /// Adds an element. Returns false without adding it if the key or value is too long, or if the key is not greater
    /// than the previous key.
    #[must_use]
    pub fn add(&mut self, key: &[u8], value: &[u8], flags: u32) -> bool {
        if key <= &self.previous[..] || key.len() > LONGEST_KEY {
            return false;
        }
        let Ok(value_size) = u32::try_from(value.len()) else {
            return false;
        };
        let size = HEADER + self.sizes.len() * ELEMENT + self.data.len();
        let is_full = size + ELEMENT + key.len() + value.len() > self.page_size
            || self.sizes.len() >= MOST_ELEMENTS;
        if is_full && !self.sizes.is_empty() {
            self.write_leaf();
        }
        self.previous.clear();
        self.previous.extend_from_slice(key);
        let alone = HEADER + ELEMENT + key.len() + value.len();
        if self.sizes.is_empty() && alone + ELEMENT >= self.page_size {
            self.write_single(key, value, flags); // No other element can fit on this page.
            return true;
        }
        self.flags = flags;
        self.sizes.push((key.len() as u32, value_size));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        true
    }

    /// Adds the `elements` of a leaf in `file`. Returns false without adding any of them if a key is too long or the
    /// keys are not in ascending order.
    #[must_use]
    pub fn add_all(&mut self, file: &[u8], elements: &[Element]) -> bool {
        let keys = || elements.iter().map(|each| &file[each.key..each.value]);
        let rises = keys().next().is_none_or(|first| first > &self.previous[..]);
        let is_known = rises && keys().zip(keys().skip(1)).all(|(key, next)| key < next);
        is_known
            && keys().all(|key| key.len() <= LONGEST_KEY)
            && elements
                .iter()
                .all(|each| self.add(&file[each.key..each.value], &file[each.value..each.end], 0))
    }

    /// Writes the last leaf and the branch pages of the tree, and returns the root page number.
    ///
    /// Stops early and returns `None` once about `budget` bytes are buffered. The caller must then drain the buffer
    /// (`written`) and call this method again.
    pub fn finish(&mut self, budget: usize) -> Option<u64> {
        let mut branches = self.branches.take().unwrap_or_else(|| {
            if !self.sizes.is_empty() || self.leaves.pages.is_empty() {
                self.write_leaf();
            }
            self.previous.clear();
            Branches::over(std::mem::take(&mut self.leaves), self.page_size)
        });
        while branches.level.pages.len() > 1 {
            while let Some(end) = branches.ends.pop() {
                self.write_branch(&mut branches, end);
                if self.written.len() >= budget {
                    self.branches = Some(branches);
                    return None;
                }
            }
            branches = Branches::over(branches.above, self.page_size);
        }
        Some(branches.level.pages[0])
    }

    fn write_leaf(&mut self) {
        let page = self.begin_page(
            LEAF,
            self.sizes.len(),
            self.sizes.len() * ELEMENT + self.data.len(),
        );
        let mut position = self.sizes.len() * ELEMENT;
        for &(key, value) in &self.sizes {
            for field in [self.flags, position as u32, key, value] {
                self.written.extend_from_slice(&field.to_le_bytes());
            }
            position = position + key as usize + value as usize - ELEMENT;
        }
        self.written.extend_from_slice(&self.data);
        self.end_page();
        let first = self.sizes.first().map_or(0, |(key, _)| *key as usize);
        self.leaves.push(&self.data[..first], page);
        if self.flags == 0 {
            self.hash = checksum::extend(self.hash, &self.data);
            self.count += self.sizes.len() as u64;
        }
        self.sizes.clear();
        self.data.clear();
    }

    /// Writes a leaf with a single element, copying its bytes only once. This is the common case for large values.
    fn write_single(&mut self, key: &[u8], value: &[u8], flags: u32) {
        let page = self.begin_page(LEAF, 1, ELEMENT + key.len() + value.len());
        for field in [flags, ELEMENT as u32, key.len() as u32, value.len() as u32] {
            self.written.extend_from_slice(&field.to_le_bytes());
        }
        self.written.extend_from_slice(key);
        self.written.extend_from_slice(value);
        self.end_page();
        self.leaves.push(key, page);
        if flags == 0 {
            self.hash = checksum::extend(checksum::extend(self.hash, key), value);
            self.count += 1;
        }
    }

    /// Writes the next branch page, which contains the children up to but not including `end`.
    fn write_branch(&mut self, branches: &mut Branches, end: usize) {
        let (level, (first, key)) = (&branches.level, branches.done);
        let (sizes, pages) = (&level.sizes[first..end], &level.pages[first..end]);
        let size = sizes.iter().map(|size| usize::from(*size)).sum::<usize>();
        let keys = &level.keys[key..key + size];
        let page = self.begin_page(BRANCH, pages.len(), pages.len() * ELEMENT + size);
        let mut position = pages.len() * ELEMENT;
        for (&key, &child) in sizes.iter().zip(pages) {
            self.written
                .extend_from_slice(&(position as u32).to_le_bytes());
            self.written
                .extend_from_slice(&u32::from(key).to_le_bytes());
            self.written.extend_from_slice(&child.to_le_bytes());
            position = position + usize::from(key) - ELEMENT;
        }
        self.written.extend_from_slice(keys);
        self.end_page();
        branches.above.push(&keys[..usize::from(sizes[0])], page);
        branches.done = (end, key + size);
    }

    /// Writes the header of a page whose element table and data total `size` bytes, and returns the page number.
    fn begin_page(&mut self, kind: u16, count: usize, size: usize) -> u64 {
        let page = self.next_page;
        let pages = (HEADER + size).div_ceil(self.page_size);
        self.written.reserve(pages * self.page_size);
        self.written.extend_from_slice(&page.to_le_bytes());
        self.written.extend_from_slice(&kind.to_le_bytes());
        self.written
            .extend_from_slice(&(count as u16).to_le_bytes());
        self.written
            .extend_from_slice(&(pages as u32 - 1).to_le_bytes());
        self.next_page += pages as u64;
        page
    }

    fn end_page(&mut self) {
        let whole = self.written.len().next_multiple_of(self.page_size);
        self.written.resize(whole, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::TreeWriter;

    #[test]
    fn no_branch_has_a_single_child() {
        // With 400-byte keys, a 4096-byte branch holds nine single-element leaves.
        for count in 1..60_u32 {
            let mut writer = TreeWriter::new(4096, 2);
            for number in 0..count {
                let key = [&number.to_be_bytes()[..], &[b'k'; 396]].concat();
                assert!(writer.add(&key, &[0; 3000], 0));
            }
            let root = writer.finish(usize::MAX).unwrap();
            let pages = writer.written();
            assert_eq!(root, pages.len() as u64 / 4096 + 1);
            for page in pages.chunks(4096).filter(|page| page[8] == 1) {
                assert!(page[10] > 1);
            }
        }
    }

    #[test]
    fn branches_may_be_taken_one_by_one() {
        let written = |budget| {
            let (mut writer, mut pages) = (TreeWriter::new(1024, 2), Vec::new());
            for number in 0..5000_u32 {
                assert!(writer.add(&number.to_be_bytes(), &[0; 900], 0));
            }
            loop {
                let root = writer.finish(budget);
                pages.extend_from_slice(writer.written());
                writer.forget();
                if root.is_some() {
                    return (root, pages);
                }
            }
        };
        assert_eq!(written(1), written(usize::MAX));
    }

    #[test]
    fn keys_rise() {
        let mut writer = TreeWriter::new(4096, 2);
        assert!(!writer.add(b"", b"", 0));
        assert!(writer.add(b"b", b"", 0));
        assert!(!writer.add(b"b", b"", 0));
        assert!(!writer.add(&[b'c'; 32769], b"", 0));
        writer.finish(usize::MAX);
        assert!(writer.add(b"a", b"", 0)); // This key starts a new tree, so it may sort before the previous key.
    }
}
