//! Combinations of faults that independent draws would rarely produce.
use varve_vfs::CrashRule;

use super::{Action, Timed, Who};
use crate::cluster::TICK;
use crate::cluster::settings::Settings;
use crate::rng::Rng;

pub(super) fn draw(seed: u64, settings: &mut Settings, end: u64, actions: &mut Vec<Timed>) {
    let rng = &mut Rng::new(!seed << 2);
    let wipes = rng.chance(150);
    settings.auto_rejoin = wipes;
    settings.interrupts_rewrites = rng.chance(100);
    if wipes {
        // Losing one voter while another is being removed can destroy the quorum for good.
        actions.retain(|timed| !matches!(timed.action, Action::Leave { .. }));
    }
    let mut push = |time, action| actions.push(Timed { time, action });
    if wipes {
        let time = rng.between(20 * TICK, end);
        let victim = rng.between(1, settings.members);
        if rng.chance(500) {
            // The wiped member's vote would elect a member that has missed committed entries.
            let at = Who::Slot(victim % settings.members + 1);
            push(
                time - 5 * TICK,
                Action::Isolate {
                    at,
                    deaf: true,
                    mute: true,
                },
            );
            push(
                time,
                Action::Pause {
                    at: Who::Leader(victim),
                    time: 30 * TICK,
                },
            );
            push(time, Action::Mend);
        }
        push(
            time,
            Action::Wipe {
                at: Who::Slot(victim),
            },
        );
    }
    for _ in 0..rng.pick(&[0, 0, 1, 3]) {
        let (time, at) = (
            rng.between(10 * TICK, end),
            Who::Slot(rng.between(1, settings.members)),
        );
        match rng.below(4) {
            0 => push(time, Action::FalseAlarm { at }),
            1 => push(
                time,
                Action::Kill {
                    at: Who::Leader(1),
                    down: rng.pick(&[10, 10 * TICK]),
                },
            ),
            // Power fails while the member is ahead of its WAL.
            kind => {
                let duration = TICK * rng.between(2, 15);
                if kind == 2 {
                    push(
                        time,
                        Action::StallDisk {
                            at,
                            time: duration + TICK,
                        },
                    );
                } else {
                    push(time, Action::SlowDisk { at, times: 50 });
                    push(time + duration, Action::SlowDisk { at, times: 1 });
                }
                push(
                    time + duration,
                    Action::Crash {
                        at,
                        ops: 0,
                        rule: rng.pick(&CrashRule::ALL),
                        down: 2 * TICK,
                    },
                );
            }
        }
    }
    // The member falls behind, and cannot catch up.
    if rng.chance(40) {
        let numbers = &mut settings.numbers;
        (numbers.snapshot_count, numbers.catch_up_entries) = (8, 0);
        let (at, down) = (Who::Slot(rng.between(1, settings.members)), end / 3);
        push(10 * TICK, Action::RejectSnapshots { at });
        push(10 * TICK, Action::Kill { at, down });
    }
}
