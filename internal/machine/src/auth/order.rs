//! Orders a role's permissions as etcd does.
//!
//! etcd sorts them by key with Go's unstable pdqsort. A later grant updates only the first permission of a key, so the order
//! of equal keys is replicated state. Go's fallback to heapsort is omitted: it takes four or more skewed partitions.
use varve_proto::authpb::Permission;

/// Outside these lengths, Go moves one appended element into place without reordering the others.
const UNSTABLE_LENGTHS: std::ops::Range<usize> = 13..50;

/// How the partition that produced a part went.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Split {
    Clean,
    Moved,
    Skewed,
}

/// Adds `permission` to a list that is sorted by key.
pub(super) fn insert(list: &mut Vec<Permission>, permission: Permission) {
    list.push(permission);
    sort(list, None, Split::Clean);
}

/// `floor` is the key before `list`.
fn sort(list: &mut [Permission], floor: Option<&[u8]>, split: Split) {
    let len = list.len();
    if !UNSTABLE_LENGTHS.contains(&len)
        || split == Split::Clean && list.is_sorted_by_key(|p| &p.key)
    {
        return list.sort_by(|a, b| a.key.cmp(&b.key));
    }
    if split == Split::Skewed {
        scatter(list);
    }
    let mut samples = [1, 2, 3].map(|quarter| len / 4 * quarter);
    samples.sort_by_key(|&at| &list[at].key);
    list.swap(0, samples[1]);
    let pivot = list[0].key.clone();
    if floor == Some(&pivot[..]) {
        let (equal, _) = partition(&mut list[1..], |p| p.key == pivot);
        return sort(&mut list[1 + equal..], floor, split);
    }
    let (lower, split) = partition(&mut list[1..], |p| p.key < pivot);
    list.swap(0, lower);
    let is_skewed = lower.min(len - lower) < len / 8;
    // Only the longer side inherits the outcome.
    let mut splits = [Split::Clean; 2];
    splits[usize::from(2 * lower < len)] = if is_skewed { Split::Skewed } else { split };
    sort(&mut list[..lower], floor, splits[0]);
    sort(&mut list[lower + 1..], Some(&pivot), splits[1]);
}

/// Swaps misplaced elements in pairs, from the outside in. Returns the size of the front part.
fn partition(list: &mut [Permission], is_front: impl Fn(&Permission) -> bool) -> (usize, Split) {
    let count = list.iter().filter(|p| is_front(p)).count();
    let (front, back) = list.split_at_mut(count);
    let early = front.iter_mut().filter(|p| !is_front(p));
    let late = back.iter_mut().rev().filter(|p| is_front(p));
    let mut split = Split::Clean;
    for (a, b) in early.zip(late) {
        std::mem::swap(a, b);
        split = Split::Moved;
    }
    (count, split)
}

/// Moves the three middle elements to positions from a xorshift sequence that is seeded with the length.
fn scatter(list: &mut [Permission]) {
    let len = list.len();
    let mut state = len as u64;
    for at in (len / 4 * 2 - 1..).take(3) {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        let low_bits = usize::from(state.to_le_bytes()[0]) % (len + 1).next_power_of_two();
        list.swap(at, low_bits % len);
    }
}
