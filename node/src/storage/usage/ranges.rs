//! Ranges of row numbers.

/// The numbers of consecutive rows. The end is not included.
pub type Numbers = std::ops::Range<u64>;

/// The parts of `all` that are in none of `holes`, in order.
pub fn without(all: Numbers, holes: impl IntoIterator<Item = Numbers>) -> Vec<Numbers> {
    let overlaps = |hole: &Numbers| hole.start < all.end && hole.end > all.start && !hole.is_empty();
    let mut holes: Vec<Numbers> = holes.into_iter().filter(overlaps).collect();
    holes.sort_unstable_by_key(|hole| hole.start);
    let mut left = Vec::new();
    let mut next = all.start;
    for hole in holes.into_iter().chain(std::iter::once(all.end..all.end)) {
        if hole.start > next {
            left.push(next..hole.start);
        }
        next = next.max(hole.end);
    }
    left
}

/// Whether two ranges have a row in common.
pub fn overlap(one: &Numbers, other: &Numbers) -> bool {
    one.start < other.end && other.start < one.end
}
