use super::{Fill, Piece, Plan, Why, page_count};

fn appended(lens: &[usize]) -> Vec<Piece> {
    let fill = Fill {
        page_size: 4096,
        append_percent: 100,
    };
    Plan::appending(fill, lens.iter().sum()).cut(lens.iter().copied(), 1)
}

/// Pages taken by `count` elements of `len` bytes that come in at the end.
fn pages(len: usize, count: usize) -> usize {
    let pieces = appended(&vec![len; count]);
    pieces.iter().map(|p| p.size.div_ceil(4096)).sum()
}

#[test]
fn elements_that_do_not_divide_a_page_share_runs_of_pages() {
    // Values of 4 KiB: three in four pages instead of two pages each, or seven in eight if they are many.
    assert_eq!(pages(16 + 17 + 4096, 12), 16);
    assert_eq!(pages(16 + 17 + 4096, 700), 800);
    // Of 2 KiB: three in two pages, or seven in four.
    assert_eq!(pages(16 + 17 + 2048, 12), 8);
    assert_eq!(pages(16 + 17 + 2048, 700), 400);
    // Small ones never leave their page.
    for len in [289, 600, 700, 900] {
        let small = appended(&vec![len; 1000]);
        assert!(small.iter().all(|p| p.size <= 4096), "{len}");
    }
    // A run has an end: what is larger than all of it stays alone.
    assert_eq!(appended(&[20_000, 20_000, 100]).len(), 3);
}

#[test]
fn a_run_wastes_little_unless_what_follows_is_large() {
    for len in 20..6000 {
        for count in [5, 64, 7000] {
            let long = len * count >= 32 * 4096 && len > 2048;
            let (share, longest) = if long { (8, 8 * 4096) } else { (4, 4 * 4096) };
            let pieces = appended(&vec![len; count]);
            for piece in &pieces[..pieces.len() - 1] {
                let room = piece.size.div_ceil(4096) * 4096;
                assert!(
                    (room - piece.size) * share <= room || piece.size + len > longest,
                    "{len}: {piece:?}"
                );
                assert!(room <= longest || piece.range.len() == 1);
            }
        }
    }
}

#[test]
fn what_is_left_of_large_elements_stays_together() {
    let fill = Fill {
        page_size: 4096,
        append_percent: 100,
    };
    let cut = |len: usize, count: usize, why| {
        let lens = vec![len; count];
        let pieces = Plan::new(len * count, count, fill, why).cut(lens.iter().copied(), 1);
        pieces.iter().map(|p| p.size.div_ceil(4096)).sum::<usize>()
    };
    assert_eq!(cut(4129, 6, Why::Kept), 7);
    assert_eq!(cut(4129, 2, Why::Kept), 3);
    // Where more is expected in between, none is written because of its neighbours.
    assert_eq!(cut(4129, 3, Why::Grown), 6);
}

/// The pages that etcd's defragmentation needs: it fills nodes to 90%, with at least two elements each.
fn etcd_pages(lens: &[usize]) -> usize {
    let (mut pages, mut count, mut size) = (0, 0, 16usize);
    for len in lens {
        if count >= 2 && size + len > 4096 * 9 / 10 {
            pages += size.div_ceil(4096);
            (count, size) = (0, 16);
        }
        (count, size) = (count + 1, size + len);
    }
    pages + size.div_ceil(4096)
}

fn assert_close_to_etcd(lens: &[usize]) {
    for append_percent in [90, 100] {
        let fill = Fill {
            page_size: 4096,
            append_percent,
        };
        let pieces = Plan::dense(fill).cut(lens.iter().copied(), 1);
        let (ours, theirs) = (page_count(&pieces, 4096), etcd_pages(lens));
        assert!(
            ours * 100 <= theirs * 107,
            "{ours} pages instead of {theirs} at {append_percent}% for {:?}",
            &lens[..4]
        );
    }
}

#[test]
fn dense_nodes_are_close_to_etcds_for_any_row_size() {
    for len in (17..5000).chain((5000..80_000).step_by(41)) {
        assert_close_to_etcd(&[len; 240]);
    }
}

#[test]
fn dense_nodes_are_close_to_etcds_for_mixed_row_sizes() {
    let sizes = [
        40, 300, 900, 1100, 1500, 2100, 3100, 3900, 4200, 6200, 7900, 15_000, 33_000,
    ];
    let mut random = 1u32;
    for a in sizes {
        for b in sizes {
            assert_close_to_etcd(&[a, b].repeat(200));
            let lens = (0..1000).map(|_| {
                random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                let len = if random >> 31 == 0 { a } else { b };
                len + usize::try_from(random >> 8).unwrap() % (len / 4)
            });
            assert_close_to_etcd(&lens.collect::<Vec<_>>());
        }
    }
}
