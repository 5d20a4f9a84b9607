//! Serving learners and leader priorities.
use super::{Action, Op, Timed, Who};
use crate::cluster::TICK;
use crate::cluster::settings::Settings;
use crate::rng::Rng;

pub(super) fn draw(
    seed: u64,
    settings: &mut Settings,
    keys: u64,
    end: u64,
    actions: &mut Vec<Timed>,
) {
    let rng = &mut Rng::new(!seed << 5);
    if rng.chance(150) {
        settings.priorities = Some(std::array::from_fn(|_| rng.pick(&[0, 0, 1, 2, 3])));
        if rng.chance(700) {
            // A leader that an operator chose is exempt from the final check.
            actions.retain(|timed| !matches!(timed.action, Action::MoveLeader { .. }));
        }
    }
    settings.learners_serve = rng.chance(200);
    // A permanent learner would hold the slot that a wiped member needs.
    if !settings.learners_serve || settings.auto_rejoin {
        return;
    }
    if rng.chance(700) {
        actions.retain(|timed| !matches!(timed.action, Action::Promote { .. }));
    }
    let learner = settings.members + 1;
    let at = Who::Slot(learner);
    let mut push = |time, action| actions.push(Timed { time, action });
    push(14 * TICK, Action::Join { at: Who::Leader(1) });
    let mut time = 18 * TICK;
    while time < end {
        time += rng.below(4 * TICK);
        let key = rng.below(keys);
        let (all, serializable, back) = (true, false, 0);
        let action = match rng.below(8) {
            0 => Action::MoveWatch {
                watch: 0,
                to: learner,
            },
            1 | 2 => Action::Client {
                at,
                op: Op::Put { key },
            },
            _ => Action::Client {
                at,
                op: Op::Read {
                    key,
                    all,
                    serializable,
                    back,
                },
            },
        };
        push(time, action);
    }
    let (deaf, mute) = rng.pick(&[(true, true), (true, false), (false, true)]);
    push(
        rng.between(30 * TICK, end),
        Action::Isolate { at, deaf, mute },
    );
}
