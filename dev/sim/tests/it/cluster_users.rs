//! Clusters with authentication: who may do what changes while clients use it, and through power cuts.

use varve_sim::cluster::{
    Action, ActionSet, Change, Keys, Op, Plan, Seeded, Settings, Stats, TICK, Timed, Who,
};
use varve_sim::run;
use varve_vfs::CrashRule;

/// Schedules with users, of one run of the tests.
const SCHEDULES: usize = 30;

#[test]
fn permissions_hold_while_they_change() {
    let has_users = |seed: &u64| {
        let actions = Plan::draw(ActionSet::Faults, *seed).actions;
        let mut actions = actions.iter().map(|timed| &timed.action);
        actions.any(|action| matches!(action, Action::Account { .. }))
    };
    let stats = super::cluster::sweep(ActionSet::Faults, (0..).filter(has_users).take(SCHEDULES));
    assert!(stats.account_changes >= 5 * stats.schedules, "{stats}");
    assert!(stats.refused >= stats.schedules, "{stats}");
    assert!(stats.answered >= 20 * stats.schedules, "{stats}");
}

/// Every kind of change, with authentication on from the middle.
fn changes() -> Vec<Change> {
    let keys = Keys::Clients;
    vec![
        Change::AddUser { user: 0 },
        Change::AddRole { role: 0 },
        Change::GrantRole { user: 0, role: 0 },
        Change::AddUser { user: 1 },
        Change::AddRole { role: 1 },
        Change::AddRole { role: 2 },
        Change::Grant {
            role: 1,
            keys,
            kind: 2,
        },
        Change::Enable,
        Change::GrantRole { user: 1, role: 1 },
        Change::GrantRole { user: 1, role: 2 },
        Change::ChangePassword { user: 1, to: 2 },
        Change::Grant {
            role: 2,
            keys,
            kind: 0,
        },
        Change::Revoke { role: 1, keys },
        Change::RevokeRole { user: 1, role: 2 },
        Change::DeleteRole { role: 1 },
        Change::AddUser { user: 2 },
        Change::DeleteUser { user: 1 },
    ]
}

/// A member on its own whose power fails with the operation `ops` of its disk.
fn crash_at(settings: &Settings, ops: u64, rule: CrashRule) -> Plan {
    let at = Who::Slot(1);
    let begin = 15 * TICK;
    let crash = Action::Crash {
        at,
        ops,
        rule,
        down: 1,
    };
    let mut actions = vec![Timed {
        time: begin,
        action: crash,
    }];
    for (time, change) in (begin..).step_by(7).zip(changes()) {
        let action = Action::Account { at, by: 0, change };
        actions.push(Timed { time, action });
        let op = Op::Put { key: time % 3 };
        let action = Action::Client { at, op };
        actions.push(Timed { time, action });
    }
    Plan {
        set: ActionSet::Faults,
        bug: None,
        seed: ops,
        settings: settings.clone(),
        actions,
        end: 20 * TICK,
    }
}

#[test]
fn users_and_permissions_survive_a_power_cut_at_every_disk_operation() {
    let mut settings = Plan::draw(ActionSet::Faults, 0).settings;
    settings.members = 1;
    settings.old = 0;
    settings.commit_interval = 20;
    settings.numbers.snapshot_count = 15;
    settings.numbers.page_size = 512;
    for rule in CrashRule::ALL {
        let mut stats = Stats::default();
        for ops in 1.. {
            let outcome = run(&crash_at(&settings, ops, rule), Seeded::default(), 0);
            if let Some(violation) = outcome.violation {
                panic!("{rule:?} at operation {ops}: {violation}");
            }
            stats.add(&outcome.stats);
            if outcome.stats.disk_failures == 0 {
                break;
            }
        }
        println!("{rule:?}: {stats}");
        // Operations were met, and some changes were made in spite of them.
        assert!(stats.disk_failures > 20, "{rule:?}: {stats}");
        assert!(stats.account_changes > 3 * stats.schedules, "{stats}");
    }
}
