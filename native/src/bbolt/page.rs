//! Leaves and branches as bbolt writes them: elements without gaps between them, keys in order.

use super::Unusual;

/// The size of a page header in bytes.
pub const HEADER: usize = 16;
/// The size of an element in a page's table, in bytes.
pub const ELEMENT: usize = 16;
/// The longest key that bbolt allows.
pub const LONGEST_KEY: usize = 32768;
/// The kind of page that has keys and the numbers of other pages.
pub const BRANCH: u16 = 1;
/// The kind of page that has keys and values.
pub const LEAF: u16 = 2;

/// The position of a leaf's element in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Element {
    /// The first byte of its key.
    pub key: usize,
    /// The first byte of its value, where the key ends.
    pub value: usize,
    /// The position after its last byte.
    pub end: usize,
}

/// The header of a page, and the position of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// Its kind: `LEAF` or `BRANCH`.
    pub kind: u16,
    /// How many elements it has.
    pub count: usize,
    /// Its first byte in the file.
    pub start: usize,
    /// The position after its last byte.
    pub end: usize,
    /// The number of the next page in the file. A large page takes up several numbers.
    pub next: usize,
}

/// The header of page `number`; all page numbers are below `limit`.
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

/// Puts the elements of the leaf `page` into `found`; all of them must have these `flags`.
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

/// A part of the file: its start and its end.
pub type Piece = (usize, usize);

/// The children of the branch `page` in order: the position of each key, and the number of the page.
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
