use super::*;

const PERIOD: Duration = Duration::from_secs(10);

fn schedule(items: usize) -> Schedule {
    Schedule::new(items, PERIOD, &mut Random::new(Some(7)))
}

fn drain(schedule: &mut Schedule, now: Duration) -> Vec<Slot> {
    std::iter::from_fn(|| schedule.pop(now)).collect()
}

#[test]
fn every_item_is_due_once_per_period() {
    let slots = drain(&mut schedule(100), PERIOD * 3);
    assert!(slots.is_sorted_by_key(|slot| slot.due));
    assert!(slots.iter().map(|slot| slot.sequence).eq(0..300));
    for item in 0..100 {
        let own = slots.iter().filter(|slot| slot.item == item);
        let dues: Vec<_> = own.map(|slot| slot.due).collect();
        assert_eq!(dues, [dues[0], dues[0] + PERIOD, dues[0] + PERIOD * 2]);
    }
}

#[test]
fn phases_are_spread_over_the_period_in_random_order() {
    let mut schedule = schedule(10_000);
    for second in 1..=10 {
        let slots = drain(&mut schedule, Duration::from_secs(second));
        assert!((850..1150).contains(&slots.len()), "{}", slots.len());
        assert!(!slots.is_sorted_by_key(|slot| slot.item));
    }
}

#[test]
fn a_stall_changes_neither_the_slots_nor_their_due_times() {
    let mut punctual = schedule(50);
    let ticks = (1..=25_000).map(Duration::from_millis);
    let expected: Vec<_> = ticks.flat_map(|now| drain(&mut punctual, now)).collect();
    assert_eq!(drain(&mut schedule(50), Duration::from_secs(25)), expected);
}

#[test]
fn an_empty_schedule_is_never_due() {
    assert_eq!(schedule(0).pop(Duration::MAX), None);
}
