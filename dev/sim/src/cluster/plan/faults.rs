//! Combinations of faults that independent draws would rarely produce.
use varve_vfs::CrashRule;

use super::{Action, Op, Timed, Who};
use crate::cluster::TICK;
use crate::cluster::settings::Settings;
use crate::rng::Rng;

pub(super) fn draw(seed: u64, settings: &mut Settings, end: u64, actions: &mut Vec<Timed>) {
    let rng = &mut Rng::new(!seed << 2);
    let wipes = rng.chance(150);
    settings.auto_rejoin = wipes;
    if wipes {
        // Losing one voter while another is being removed can destroy the quorum for good.
        actions.retain(|timed| !matches!(timed.action, Action::Leave { .. }));
    }
    let mut push = |time, action| actions.push(Timed { time, action });
    // The leader fails just after it has renewed a lease that has a checkpoint. Reads follow shortly before its end.
    if settings.numbers.checkpoint_interval_ms < 1000 && end > 100 * TICK {
        let (at, granted) = (Who::Leader(1), 15 * TICK);
        let client = |op| Action::Client { at, op };
        push(granted, client(Op::Grant { ttl: 5 }));
        for lease in 0..3 {
            push(granted + 42 * TICK, client(Op::KeepAlive { lease }));
        }
        push(
            granted + 42 * TICK + TICK / 2,
            Action::Kill {
                at,
                down: 10 * TICK,
            },
        );
        let (key, all, serializable, back) = (0, true, false, 0);
        push(
            granted + 84 * TICK,
            client(Op::Read {
                key,
                all,
                serializable,
                back,
            }),
        );
    }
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
}
