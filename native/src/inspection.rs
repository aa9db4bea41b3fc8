//! Inspects a valid database file in a single pass that checks its structure, computes etcd's snapshot hash and
//! collects statistics about its key-value records. An optional second pass computes HashKV.
//!
//! The Python implementation in `src/backstay/snapshot/walk.py` also handles the files that this module rejects as
//! `Unusual`.

use crate::bbolt::Unusual;
use crate::bbolt::page::{self, Element, LEAF, Piece};
use crate::bbolt::tree::{Pages, Tree, in_order};
use crate::checksum;
use crate::records::Source;
use crate::records::classification::Classification;
use crate::records::hash_kv::HashKv;
use crate::records::survey::Survey;
use std::collections::VecDeque;

const RECORDS: &[u8] = b"key";
const BUCKET_HEADER: usize = 16;
const IS_BUCKET: u32 = 1;

/// The file offsets of a bbolt bucket's name and value. The value consists of the bucket header, followed by the
/// elements if the bucket is stored inline in its parent's page.
#[derive(Clone, Copy)]
struct Bucket {
    name: Piece,
    header: Piece,
}

/// The state of the second pass over the database, which computes HashKV.
struct Hashing {
    hash_kv: HashKv,
    classification: Option<Classification>,
}

impl Hashing {
    fn feed(
        &mut self,
        source: Source<'_>,
        elements: &[Element],
        sum: Option<u32>,
    ) -> Result<(), Unusual> {
        self.hash_kv.feed(source, elements, sum)?;
        let Some(classification) = &mut self.classification else {
            return Ok(());
        };
        elements.iter().try_for_each(|each| {
            classification.add(
                source.piece(each.key, each.value),
                source.piece(each.value, each.end),
            )
        })
    }
}

/// The progress and accumulated results of a database inspection.
pub struct Inspection {
    /// The page size and page usage of the database file.
    pub pages: Pages,
    /// Statistics about the key-value records read so far.
    pub survey: Survey,
    /// The CRC-32C of the names, keys and values of all buckets, which `etcdutl snapshot status` reports as the hash.
    /// `None` if hashing was not requested, in which case most of the content of large values is not read.
    pub hash: Option<u32>,
    /// The total size of the elements in leaf pages, in bytes, excluding other pages and unused space.
    pub size: usize,
    /// The name and element count of each bucket.
    pub buckets: Vec<(Vec<u8>, usize)>,
    waiting: Vec<Bucket>,
    records: Option<Bucket>,
    tree: Tree,
    elements: Vec<Element>,
    /// The checksum of each leaf page in the `key` bucket, in order. The checksums are cached so that the second pass
    /// does not need to read the values again.
    sums: VecDeque<u32>,
    tail: Vec<u8>,
    tail_elements: Vec<Element>,
    hashing: Option<Hashing>,
}

impl Inspection {
    /// Prepares the first pass over the database `file`, whose root bucket starts at page `root`.
    pub fn new(
        file: &[u8],
        mut pages: Pages,
        root: u64,
        survey: Survey,
        is_hashed: bool,
    ) -> Result<Self, Unusual> {
        let (mut tree, mut elements, mut waiting) = (Tree::new(root), Vec::new(), Vec::new());
        while tree.next_leaf(file, &mut pages, IS_BUCKET, &mut elements)? {
            let bucket = |each: &Element| Bucket {
                name: (each.key, each.value),
                header: (each.value, each.end),
            };
            waiting.extend(elements.iter().map(bucket));
        }
        waiting.reverse();
        Ok(Self {
            pages,
            survey,
            hash: is_hashed.then_some(0),
            size: 0,
            buckets: Vec::new(),
            waiting,
            records: None,
            tree: Tree::default(),
            elements,
            sums: VecDeque::new(),
            tail: Vec::new(),
            tail_elements: Vec::new(),
            hashing: None,
        })
    }

    /// Reads approximately `budget` more bytes of the database. Returns the number of bytes read, or 0 when the pass is
    /// complete.
    pub fn read(&mut self, file: &[u8], budget: usize) -> Result<usize, Unusual> {
        let mut size = 0;
        while size < budget {
            if self
                .tree
                .next_leaf(file, &mut self.pages, 0, &mut self.elements)?
            {
                size += self.take(file)?;
            } else if let Some(bucket) = self.waiting.pop() {
                self.begin(file, bucket)?;
            } else {
                break;
            }
        }
        Ok(size)
    }

    fn begin(&mut self, file: &[u8], bucket: Bucket) -> Result<(), Unusual> {
        let name = &file[bucket.name.0..bucket.name.1];
        self.hash = self.hash.map(|hash| checksum::extend(hash, name));
        self.buckets.push((name.to_vec(), 0));
        if name == RECORDS {
            self.records = Some(bucket);
        }
        self.tree = open(file, bucket, &mut self.elements)?;
        self.take(file).map(drop)
    }

    /// Adds the most recently read leaf elements to the hash and statistics, and returns the size of their data in
    /// bytes.
    fn take(&mut self, file: &[u8]) -> Result<usize, Unusual> {
        let (Some(first), Some(last)) = (self.elements.first(), self.elements.last()) else {
            return Ok(0);
        };
        let data = &file[first.key..last.end];
        let sum = self.hash.map(|_| checksum::extend(0, data));
        if let (Some(hash), Some(sum)) = (&mut self.hash, sum) {
            *hash = checksum::join(*hash, sum, data.len());
        }
        self.size += data.len() + self.elements.len() * page::ELEMENT;
        if let Some((name, count)) = self.buckets.last_mut() {
            *count += self.elements.len();
            if name == RECORDS {
                self.sums.extend(sum);
                let source = Source { file, tail: &[] };
                self.elements
                    .iter()
                    .try_for_each(|element| self.survey.feed(source, element))?;
            }
        }
        Ok(data.len())
    }

    /// Adds a key-value record that is in the WAL but not yet in the database file. Must be called in revision order,
    /// after the last call to `read`.
    pub fn add(&mut self, file: &[u8], key: &[u8], value: &[u8]) -> Result<(), Unusual> {
        let start = file.len() + self.tail.len();
        self.tail.extend_from_slice(key);
        self.tail.extend_from_slice(value);
        let element = Element {
            key: start,
            value: start + key.len(),
            end: start + key.len() + value.len(),
        };
        self.tail_elements.push(element);
        self.survey.feed(
            Source {
                file,
                tail: &self.tail,
            },
            &element,
        )
    }

    /// Starts the second pass, which computes HashKV at revision `at`. If `classifies` is set, the pass also collects
    /// the per-record information needed to take a backup.
    pub fn begin_hash(
        &mut self,
        file: &[u8],
        at: i64,
        compact: i64,
        skips_tombstone: bool,
        classifies: bool,
    ) -> Result<(), Unusual> {
        self.pages = Pages::new(
            file.len(),
            self.pages.page_size,
            self.pages.in_use.len() as u64 - 1,
        );
        self.survey.end();
        let mut hashing = Hashing {
            hash_kv: HashKv::new(at, compact, self.survey.counting(), skips_tombstone),
            classification: classifies
                .then(|| Classification::new(compact, self.survey.flags.clone()))
                .transpose()?,
        };
        if let Some(records) = self.records {
            self.tree = open(file, records, &mut self.elements)?;
            let sum = next_sum(&mut self.sums, &self.elements);
            hashing.feed(Source { file, tail: &[] }, &self.elements, sum)?;
        }
        self.hashing = Some(hashing);
        Ok(())
    }

    /// Hashes approximately `budget` more bytes. Returns the number of bytes read, or 0 when the pass is complete.
    pub fn read_hash(&mut self, file: &[u8], budget: usize) -> Result<usize, Unusual> {
        let hashing = self.hashing.as_mut().ok_or(Unusual)?;
        let mut size = 0;
        while size < budget {
            if !self
                .tree
                .next_leaf(file, &mut self.pages, 0, &mut self.elements)?
            {
                hashing.feed(
                    Source {
                        file,
                        tail: &self.tail,
                    },
                    &self.tail_elements,
                    None,
                )?;
                self.tail_elements.clear();
                break;
            }
            let sum = next_sum(&mut self.sums, &self.elements);
            hashing.feed(Source { file, tail: &[] }, &self.elements, sum)?;
            size += self
                .elements
                .iter()
                .map(|element| element.end - element.key)
                .sum::<usize>();
        }
        Ok(size)
    }

    /// Returns the computed HashKV. Call this after the last call to `read_hash`.
    pub fn hash_kv(&self) -> Option<u32> {
        self.hashing
            .as_ref()
            .map(|hashing| hashing.hash_kv.result())
    }

    /// Takes the record classification collected by `read_hash`. Subsequent calls return `None`.
    pub fn take_classification(&mut self) -> Option<Classification> {
        self.hashing.as_mut()?.classification.take()
    }
}

/// Returns the cached checksum of the next leaf page, or `None` if the page is empty or no checksums were cached.
fn next_sum(sums: &mut VecDeque<u32>, leaf: &[Element]) -> Option<u32> {
    if leaf.is_empty() {
        None
    } else {
        sums.pop_front()
    }
}

/// Opens the B+ tree of a bucket. An inline bucket has no tree, so its elements are read directly into `found` and an
/// empty tree is returned.
fn open(file: &[u8], bucket: Bucket, found: &mut Vec<Element>) -> Result<Tree, Unusual> {
    found.clear();
    let (start, end) = bucket.header;
    let root = file[start..end].first_chunk().ok_or(Unusual)?;
    let root = u64::from_le_bytes(*root);
    if root != 0 {
        return if end - start == BUCKET_HEADER {
            Ok(Tree::new(root))
        } else {
            Err(Unusual)
        };
    }
    // In an inline bucket, the bucket header is followed by a leaf page header that holds the element count. Its page
    // number and overflow count are 0.
    let image = start + BUCKET_HEADER;
    let header = file.get(image..image + page::HEADER).ok_or(Unusual)?;
    let is_leaf =
        header[..8] == [0; 8] && header[8..10] == LEAF.to_le_bytes() && header[12..] == [0; 4];
    if end < image + page::HEADER || !is_leaf {
        return Err(Unusual);
    }
    let count = u16::from_le_bytes([header[10], header[11]]).into();
    page::read_leaf(
        file,
        &page::Page {
            kind: LEAF,
            count,
            start: image,
            end,
            next: 0,
        },
        0,
        found,
    )?;
    in_order(file, found, b"", None)?;
    Ok(Tree::default())
}
