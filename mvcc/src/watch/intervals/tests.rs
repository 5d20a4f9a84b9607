use proptest::prelude::*;

use super::*;

fn key() -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(0u8..4, 0..4).prop_map(Bytes::from)
}

fn end() -> impl Strategy<Value = End> {
    prop_oneof![1 => Just(End::Open), 4 => key().prop_map(End::Before)]
}

struct Member {
    id: usize,
    start: Bytes,
    end: End,
    position: usize,
}

fn remove_at(intervals: &mut Intervals<usize>, model: &mut Vec<Member>, at: usize) {
    let gone = model.remove(at);
    intervals.remove(&gone.start, &gone.end, gone.position, &mut |id| {
        let moved = model.iter_mut().find(|member| member.id == *id);
        moved.unwrap().position = gone.position;
    });
}

fn found(intervals: &Intervals<usize>, first: &[u8], last: Bound<&[u8]>) -> Vec<usize> {
    let mut found = Vec::new();
    let flow = intervals.overlapping(first, last, &mut |members| {
        found.extend_from_slice(members);
        ControlFlow::Continue(())
    });
    assert!(flow.is_continue());
    found.sort_unstable();
    found
}

/// Checks the heap order and that `reach` is exact.
fn check(node: &Node<usize>) {
    let mut reach = &node.end;
    for child in [&node.left, &node.right].into_iter().flatten() {
        assert!(child.priority <= node.priority);
        check(child);
        reach = reach.max(&child.reach);
    }
    assert_eq!(node.reach, *reach);
}

proptest! {
    #[test]
    fn keys_and_ranges_find_exactly_the_ranges_that_overlap_them(
        steps in proptest::collection::vec((any::<bool>(), key(), end(), any::<usize>()), 1..120),
        probes in proptest::collection::vec((key(), key()), 10),
    ) {
        let mut intervals = Intervals::new();
        let mut model: Vec<Member> = Vec::new();
        for (id, (add, start, end, nth)) in steps.into_iter().enumerate() {
            if add || model.is_empty() {
                let position = intervals.insert(&start, &end, id);
                model.push(Member { id, start, end, position });
            } else {
                let at = nth % model.len();
                remove_at(&mut intervals, &mut model, at);
            }
            if let Some(root) = &intervals.root {
                check(root);
            }
            for (first, end) in &probes {
                let expected = |starts: &dyn Fn(&Bytes) -> bool| -> Vec<usize> {
                    let members = model.iter().filter(|m| m.end.is_after(first) && starts(&m.start));
                    members.map(|member| member.id).collect()
                };
                let of_key = found(&intervals, first, Bound::Included(first));
                prop_assert_eq!(of_key, expected(&|start| start <= first));
                let of_range = found(&intervals, first, Bound::Excluded(end));
                prop_assert_eq!(of_range, expected(&|start| start < end));
                prop_assert_eq!(found(&intervals, first, Bound::Unbounded), expected(&|_| true));
            }
        }
        while !model.is_empty() {
            remove_at(&mut intervals, &mut model, 0);
        }
        prop_assert!(intervals.root.is_none());
    }
}
