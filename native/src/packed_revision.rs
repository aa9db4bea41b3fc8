//! Packs a revision into a single integer. Packed values sort in revision order and are odd for tombstones. The format
//! is described in `store/key_index.py`.

const MAIN_SHIFT: u32 = 61;
const SUB_SHIFT: u32 = 20;
const MOST_SUB: u64 = (1 << (MAIN_SHIFT - SUB_SHIFT)) - 1;

/// Packs a revision into an integer. Returns `None` if `sub` is too large to fit, which does not happen for real
/// transactions.
pub fn pack(main: u64, sub: u64, is_tombstone: bool) -> Option<u128> {
    (sub <= MOST_SUB).then(|| {
        u128::from(main) << MAIN_SHIFT | u128::from(sub) << SUB_SHIFT | u128::from(is_tombstone)
    })
}

/// Unpacks a revision into its main revision, sub-revision and tombstone flag.
pub fn unpack(packed: u128) -> (u64, u64, bool) {
    let sub = (packed >> SUB_SHIFT) as u64 & MOST_SUB;
    ((packed >> MAIN_SHIFT) as u64, sub, packed & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::{pack, unpack};

    #[test]
    fn a_revision_comes_back_and_keeps_its_place() {
        let revisions = [
            (1, 0, false),
            (1, 0, true),
            (1, 1, false),
            (1, (1 << 41) - 1, true),
            (2, 0, false),
            ((1 << 63) - 1, 7, true),
        ];
        let packed = revisions.map(|(main, sub, tombstone)| pack(main, sub, tombstone).unwrap());
        assert!(packed.is_sorted());
        assert_eq!(packed.map(unpack), revisions);
        assert_eq!(pack(1, 1 << 41, false), None);
    }
}
