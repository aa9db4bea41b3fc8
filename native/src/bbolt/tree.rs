//! Traverses the leaves of a bucket in key order, visiting each page once.

use super::Unusual;
use super::page::{self, Element, LEAF, LONGEST_KEY, Piece};

/// The maximum depth of a tree. bbolt cannot create deeper trees.
const DEEPEST: usize = 32;

/// Tracks which pages of a file are in use.
pub struct Pages {
    /// The page size in bytes.
    pub page_size: usize,
    /// One byte per page, set to 1 if the page is in use.
    pub in_use: Vec<u8>,
    /// The number of pages in use.
    pub reachable: usize,
}

impl Pages {
    /// Creates the page map for a file of `size` bytes whose page numbers are below `high_water`. The two meta pages
    /// are marked as in use.
    pub fn new(size: usize, page_size: usize, high_water: u64) -> Self {
        let limit = usize::try_from(high_water)
            .unwrap_or(usize::MAX)
            .min(size / page_size);
        let mut in_use = vec![0; limit + 1];
        in_use.iter_mut().take(2).for_each(|page| *page = 1);
        Self {
            page_size,
            in_use,
            reachable: 2,
        }
    }

    fn take(&mut self, page: &page::Page) -> Result<(), Unusual> {
        let own = self
            .in_use
            .get_mut(page.start / self.page_size..page.next)
            .ok_or(Unusual)?;
        if own.contains(&1) {
            return Err(Unusual);
        }
        own.fill(1);
        self.reachable += own.len();
        Ok(())
    }
}

struct Step {
    page: u64,
    depth: usize,
    /// The inclusive lower bound for the keys in this page's subtree.
    lower: Piece,
    /// The exclusive upper bound for the keys in this page's subtree, or None for the rightmost page.
    upper: Option<Piece>,
}

/// An in-progress traversal of a B+ tree.
#[derive(Default)]
pub struct Tree {
    /// The stack of pages that remain to be visited.
    steps: Vec<Step>,
}

impl Tree {
    /// Starts a traversal of the tree rooted at page `root`.
    pub fn new(root: u64) -> Self {
        Self {
            steps: vec![Step {
                page: root,
                depth: 0,
                lower: (0, 0),
                upper: None,
            }],
        }
    }

    /// Reads the elements of the next leaf into `found`. Returns false if there are no more leaves.
    pub fn next_leaf(
        &mut self,
        file: &[u8],
        pages: &mut Pages,
        flags: u32,
        found: &mut Vec<Element>,
    ) -> Result<bool, Unusual> {
        while let Some(step) = self.steps.pop() {
            let page = page::read_header(file, step.page, pages.page_size, pages.in_use.len() - 1)?;
            pages.take(&page)?;
            if page.kind == LEAF {
                page::read_leaf(file, &page, flags, found)?;
                let upper = step.upper.map(|(start, end)| &file[start..end]);
                in_order(file, found, &file[step.lower.0..step.lower.1], upper)?;
                return Ok(true);
            }
            self.descend(file, &page, &step)?;
        }
        Ok(false)
    }

    fn descend(&mut self, file: &[u8], page: &page::Page, step: &Step) -> Result<(), Unusual> {
        let children = page::read_branch(file, page)?;
        if children.len() < 2 || step.depth >= DEEPEST {
            return Err(Unusual);
        }
        let text = |(start, end): Piece| &file[start..end];
        let keys = || children.iter().map(|(key, _)| text(*key));
        let begins_too_low = text(children[0].0) < text(step.lower);
        let is_too_long = keys().any(|key| key.len() > LONGEST_KEY);
        if begins_too_low
            || is_too_long
            || !keys().zip(keys().skip(1)).all(|(key, next)| key < next)
        {
            return Err(Unusual);
        }
        let mut upper = step.upper;
        if upper.is_some_and(|upper| text(children[children.len() - 1].0) >= text(upper)) {
            return Err(Unusual);
        }
        for &(lower, page) in children.iter().rev() {
            self.steps.push(Step {
                page,
                depth: step.depth + 1,
                lower,
                upper,
            });
            upper = Some(lower);
        }
        Ok(())
    }
}

/// Checks that the keys have valid lengths, are strictly ascending, and are at least `lower` and less than `upper`.
pub fn in_order(
    file: &[u8],
    elements: &[Element],
    lower: &[u8],
    upper: Option<&[u8]>,
) -> Result<(), Unusual> {
    let mut previous: &[u8] = b"";
    for element in elements {
        let key = &file[element.key..element.value];
        if key <= previous || key.len() > LONGEST_KEY || (previous.is_empty() && key < lower) {
            return Err(Unusual);
        }
        previous = key;
    }
    if upper.is_some_and(|upper| previous >= upper) {
        Err(Unusual)
    } else {
        Ok(())
    }
}
