//! Parses leaf and branch pages in the layout that bbolt writes, with contiguous elements and sorted keys.

use super::Unusual;

/// The size of a page header in bytes.
pub const HEADER: usize = 16;
/// The size of an entry in a page's element table, in bytes.
pub const ELEMENT: usize = 16;
/// The maximum key length that bbolt allows, in bytes.
pub const LONGEST_KEY: usize = 32768;
/// The page type of a branch page, which contains keys and child page numbers.
pub const BRANCH: u16 = 1;
/// The page type of a leaf page, which contains keys and values.
pub const LEAF: u16 = 2;

/// The location of a leaf element in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Element {
    /// The file offset of the key.
    pub key: usize,
    /// The file offset of the value, which immediately follows the key.
    pub value: usize,
    /// The file offset just past the end of the value.
    pub end: usize,
}

/// A parsed page header and the page's location in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// The page type, either `LEAF` or `BRANCH`.
    pub kind: u16,
    /// The number of elements on the page.
    pub count: usize,
    /// The file offset at which the page starts.
    pub start: usize,
    /// The file offset just past the end of the page.
    pub end: usize,
    /// The number of the following page in the file. A page with overflow occupies several page numbers.
    pub next: usize,
}

/// Reads and validates the header of page `number`. Valid page numbers are less than `limit`.
pub fn read_header(
    file: &[u8],
    number: u64,
    page_size: usize,
    limit: usize,
) -> Result<Page, Unusual> {
    let first = usize::try_from(number).or(Err(Unusual))?;
    if !(2..limit).contains(&first) {
        return Err(Unusual);
    }
    let start = first * page_size;
    let own_number = u64::from_le_bytes(array(file, start)?);
    let kind = u16::from_le_bytes(array(file, start + 8)?);
    let count = u16::from_le_bytes(array(file, start + 10)?).into();
    let overflow = u32::from_le_bytes(array(file, start + 12)?) as usize;
    let next = first
        .checked_add(overflow)
        .and_then(|last| last.checked_add(1))
        .ok_or(Unusual)?;
    if own_number != number || !matches!(kind, LEAF | BRANCH) || next > limit {
        return Err(Unusual);
    }
    Ok(Page {
        kind,
        count,
        start,
        end: next * page_size,
        next,
    })
}

/// Reads the elements of the leaf `page` into `found`. Fails unless every element has the given `flags`.
pub fn read_leaf(
    file: &[u8],
    page: &Page,
    flags: u32,
    found: &mut Vec<Element>,
) -> Result<(), Unusual> {
    found.clear();
    let table_start = page.start + HEADER;
    let table_end = table_start + page.count * ELEMENT;
    if table_end > page.end {
        return Err(Unusual);
    }
    let mut key = table_end;
    let table = file.get(table_start..table_end).ok_or(Unusual)?;
    for (place, entry) in table.as_chunks::<ELEMENT>().0.iter().enumerate() {
        let field = |at: usize| {
            u32::from_le_bytes([entry[at], entry[at + 1], entry[at + 2], entry[at + 3]])
        };
        let position = field(4) as usize;
        if field(0) != flags || table_start + place * ELEMENT + position != key {
            return Err(Unusual);
        }
        let value = key + field(8) as usize;
        let end = value + field(12) as usize;
        if end > page.end {
            return Err(Unusual);
        }
        found.push(Element { key, value, end });
        key = end;
    }
    Ok(())
}

/// A byte range in the file, as start and end offsets.
pub type Piece = (usize, usize);

/// Returns the key location and page number of each child of the branch `page`, in order.
pub fn read_branch(file: &[u8], page: &Page) -> Result<Vec<(Piece, u64)>, Unusual> {
    let table_start = page.start + HEADER;
    let table_end = table_start + page.count * ELEMENT;
    let mut room = page.end.checked_sub(table_end).ok_or(Unusual)?;
    let table = file.get(table_start..table_end).ok_or(Unusual)?;
    let mut children = Vec::with_capacity(page.count);
    for (place, entry) in table.as_chunks::<ELEMENT>().0.iter().enumerate() {
        let key = table_start + place * ELEMENT + u32::from_le_bytes(array(entry, 0)?) as usize;
        let size = u32::from_le_bytes(array(entry, 4)?) as usize;
        room = room.checked_sub(size).ok_or(Unusual)?;
        if key + size > page.end {
            return Err(Unusual);
        }
        children.push(((key, key + size), u64::from_le_bytes(array(entry, 8)?)));
    }
    Ok(children)
}

fn array<const N: usize>(data: &[u8], at: usize) -> Result<[u8; N], Unusual> {
    data.get(at..)
        .and_then(|rest| rest.first_chunk().copied())
        .ok_or(Unusual)
}
