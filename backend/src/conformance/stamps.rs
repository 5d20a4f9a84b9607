//! The guarantee for stamps.
use std::sync::Arc;

use super::{Numbers, TestBed, listing, random_batch};
use crate::{Batch, Engine, Stamp};

fn stamp_of(engine: &Arc<dyn Engine>) -> Option<Stamp> {
    engine.snapshot().unwrap().stamp()
}

pub(super) fn stamps(bed: &mut dyn TestBed) {
    let mut engine = bed.open();
    assert_eq!(stamp_of(&engine), None);
    let (mut numbers, mut is_stored) = (Numbers(0x57a3), None);
    for (fill, len) in (1..).zip([24, 0, 1, 8, 9, Stamp::MAX_LEN]) {
        let before = engine.snapshot().unwrap();
        let (old, rows) = (before.stamp(), listing(&*before));
        let stamp = Stamp::new(&vec![fill; len]).unwrap();
        let mut batch = Batch::new();
        batch.set_stamp(stamp);
        engine.commit(&batch).unwrap();
        let is_stored = *is_stored.get_or_insert_with(|| stamp_of(&engine).is_some());
        let expected = is_stored.then_some(stamp);
        assert_eq!(stamp_of(&engine), expected);
        assert_eq!(before.stamp(), old, "a snapshot must keep its stamp");
        assert_eq!(listing(&*engine.snapshot().unwrap()), rows);
        drop(before);

        for _ in 0..3 {
            engine.commit(&random_batch(&mut numbers)).unwrap();
        }
        if fill % 2 == 0 {
            engine.reclaim().unwrap();
        }
        assert_eq!(stamp_of(&engine), expected);
        // The second round copies a store that has not committed since it was opened.
        for _ in 0..2 {
            if bed.is_persistent() {
                drop(engine);
                bed.lose_power();
                engine = bed.open();
                assert_eq!(stamp_of(&engine), expected);
            }
            if let Some(copy) = bed.copy(&engine) {
                assert_eq!(stamp_of(&copy), expected);
                let [ours, copied] = [&engine, &copy].map(|e| listing(&*e.snapshot().unwrap()));
                assert_eq!(ours, copied);
            }
        }
    }
    let mut export = engine.export().unwrap();
    let (mut image, mut filled) = (vec![0; usize::try_from(export.len()).unwrap()], 0);
    while filled < image.len() {
        filled += export.read(&mut image[filled..]).unwrap();
    }
    assert_eq!(bed.import(image).as_ref().and_then(stamp_of), None);
}
