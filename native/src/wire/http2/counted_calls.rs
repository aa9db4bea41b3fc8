//! An instrumented map of a session's calls, for use in tests. It counts accesses to provide a machine-independent
//! measure of work.

use super::call::Call;
use crate::wire::number_hasher::NumberMap;
use std::cell::Cell;
use std::collections::hash_map::{Iter, IterMut, Keys, Values, ValuesMut};
use std::ops::{Deref, DerefMut};

/// A map of calls that counts accesses. A lookup counts as one access, and an iteration counts as one access per call.
#[derive(Default)]
pub(super) struct CountedCalls {
    calls: NumberMap<u32, Call>,
    visits: Cell<usize>,
}

#[allow(dead_code, reason = "a new loop over all calls must be counted too")]
impl CountedCalls {
    /// Returns the number of accesses so far.
    pub fn visits(&self) -> usize {
        self.visits.get()
    }

    fn count(&self, visits: usize) {
        self.visits.set(self.visits.get() + visits);
    }

    pub fn iter(&self) -> Iter<'_, u32, Call> {
        self.count(self.calls.len());
        self.calls.iter()
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, u32, Call> {
        self.count(self.calls.len());
        self.calls.iter_mut()
    }

    pub fn keys(&self) -> Keys<'_, u32, Call> {
        self.count(self.calls.len());
        self.calls.keys()
    }

    pub fn values(&self) -> Values<'_, u32, Call> {
        self.count(self.calls.len());
        self.calls.values()
    }

    pub fn values_mut(&mut self) -> ValuesMut<'_, u32, Call> {
        self.count(self.calls.len());
        self.calls.values_mut()
    }

    pub fn retain(&mut self, keep: impl FnMut(&u32, &mut Call) -> bool) {
        self.count(self.calls.len());
        self.calls.retain(keep);
    }
}

impl<'a> IntoIterator for &'a mut CountedCalls {
    type Item = (&'a u32, &'a mut Call);
    type IntoIter = IterMut<'a, u32, Call>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl Deref for CountedCalls {
    type Target = NumberMap<u32, Call>;

    fn deref(&self) -> &Self::Target {
        self.count(1);
        &self.calls
    }
}

impl DerefMut for CountedCalls {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.count(1);
        &mut self.calls
    }
}
