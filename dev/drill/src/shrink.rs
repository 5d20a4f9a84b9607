//! Shortens a failing plan by removing one thing at a time.

use crate::plan::{Layout, Origin, Plan, Settings, Step};

/// The number of steps that are tried one by one.
const SHORT: usize = 16;

/// Returns a smaller plan for which `fails` still holds. It makes one pass, because every attempt runs servers.
pub(crate) fn shrink(mut plan: Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let mut attempt = |plan: &mut Plan, change: &dyn Fn(&mut Plan)| {
        let mut candidate = plan.clone();
        change(&mut candidate);
        while let Some((index, name)) = candidate.unknown_member() {
            let step = &mut candidate.steps[index];
            let part = step.names().0.iter().position(|used| *used == name);
            match part.filter(|_| parts(step) > 1) {
                Some(part) => remove_part(step, part),
                None => drop(candidate.steps.remove(index)),
            }
        }
        if candidate != *plan && fails(&candidate) {
            *plan = candidate;
        }
    };
    // Most settings are irrelevant, and a plain cluster runs faster.
    attempt(&mut plan, &|plan| {
        let Settings {
            size,
            origin,
            version,
            leader,
            auto_rejoin,
            mixed,
            ..
        } = plan.settings;
        plan.settings = Settings {
            size,
            origin,
            version,
            flags: plan.settings.flags.clone(),
            leader,
            auto_rejoin,
            mixed,
            ..Settings::default()
        };
    });
    // All flags go at once, then halves, and so on.
    let mut count = plan.settings.flags.values.len();
    while count > 0 {
        let names: Vec<_> = plan.settings.flags.values.keys().cloned().collect();
        for names in names.chunks(count) {
            attempt(&mut plan, &|plan| {
                let flags = &mut plan.settings.flags.values;
                flags.retain(|name, _| !names.contains(name));
            });
        }
        count /= 2;
    }
    // A long plan first loses halves, then quarters and so on.
    let mut length = plan.steps.len() / 2;
    while length > 1 && plan.steps.len() > SHORT {
        for start in (0..plan.steps.len() - 1).step_by(length).rev() {
            attempt(&mut plan, &|plan| {
                let end = (start + length).min(plan.steps.len() - 1);
                plan.steps.drain(start.min(end)..end);
            });
        }
        length /= 2;
    }
    for index in (0..plan.steps.len()).rev() {
        attempt(&mut plan, &|plan| drop(plan.steps.remove(index)));
    }
    for simplify in SIMPLIFICATIONS {
        attempt(&mut plan, &|plan| simplify(&mut plan.settings));
    }
    for index in 0..plan.steps.len() {
        for part in (0..parts(&mut plan.steps[index])).rev() {
            attempt(&mut plan, &|plan| remove_part(&mut plan.steps[index], part));
        }
    }
    plan
}

const SIMPLIFICATIONS: [fn(&mut Settings); 13] = [
    |settings| settings.size = settings.size.min(3),
    |settings| settings.origin = Origin::New,
    |settings| settings.layout = Layout::Plain,
    |settings| settings.lsm = false,
    |settings| settings.auto_rejoin = false,
    |settings| settings.auth = false,
    |settings| settings.peer_tls = false,
    |settings| settings.archive = false,
    |settings| settings.proxy = false,
    |settings| settings.host_names = false,
    |settings| settings.version = None,
    |settings| settings.serving_learners = false,
    |settings| settings.priorities.clear(),
];

fn parts(step: &mut Step) -> usize {
    match step {
        Step::Damage { harms, .. } => harms.len(),
        step => step.members_mut().map_or(0, |members| members.len()),
    }
}

fn remove_part(step: &mut Step, index: usize) {
    if parts(step) < 2 {
        return;
    }
    if let Step::Damage { harms, .. } = step {
        harms.remove(index);
    } else if let Some(members) = step.members_mut() {
        members.remove(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_smaller_cluster_has_no_steps_for_its_former_members() {
        let plan = |size, members: &[char]| Plan {
            settings: Settings {
                size,
                ..Settings::default()
            },
            steps: vec![Step::Fill {
                members: members.to_vec(),
            }],
        };
        let shrunk = shrink(plan(5, &['e', 'a']), |plan| {
            assert_eq!(plan.unknown_member(), None);
            !plan.steps.is_empty()
        });
        assert_eq!(shrunk, plan(3, &['a']));
    }

    #[test]
    fn a_long_plan_needs_few_attempts() {
        let fill = |member| Step::Fill {
            members: vec![member],
        };
        let mut steps = vec![Step::Wait; 1000];
        (steps[321], steps[999]) = (fill('a'), fill('b'));
        let settings = Settings {
            size: 3,
            ..Settings::default()
        };
        let mut attempts = 0;
        let shrunk = shrink(Plan { settings, steps }, |plan| {
            attempts += 1;
            plan.steps.contains(&fill('a')) && plan.steps.contains(&fill('b'))
        });
        assert_eq!(shrunk.steps, [fill('a'), fill('b')]);
        assert!(attempts < 40, "{attempts}");
    }

    #[test]
    fn only_what_the_failure_needs_remains() {
        let fill = |members: &[char]| Step::Fill {
            members: members.to_vec(),
        };
        let mut needed = Settings {
            size: 3,
            lsm: true,
            ..Settings::default()
        };
        needed.flags.fix("b", "1");
        let mut flags = needed.flags.clone();
        flags.fix("a", "1");
        flags.fix("c", "1");
        let plan = Plan {
            settings: Settings {
                size: 5,
                auth: true,
                flags,
                ..needed.clone()
            },
            steps: vec![Step::Wait, fill(&['a', 'b', 'c']), fill(&['a']), Step::Wait],
        };
        let fills_b =
            |step: &Step| matches!(step, Step::Fill { members } if members.contains(&'b'));
        let shrunk = shrink(plan, |plan| {
            plan.settings.lsm
                && plan.settings.flags.values.contains_key("b")
                && plan.steps.iter().any(fills_b)
        });
        assert_eq!(
            shrunk,
            Plan {
                settings: needed,
                steps: vec![fill(&['b'])]
            }
        );
    }
}
