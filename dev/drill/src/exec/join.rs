//! A new member adds itself with `--join`, and is killed on the way.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{DEADLINE, REQUEST, World, require, skip};
use crate::api::PASSWORD;
use crate::finding::Symptom;
use crate::member::{Config, Program};
use crate::model::Role;
use crate::plan::{Name, Shutdown};

/// The drill draws limits that leave no room for a learner.
const NO_SLOT: [&str; 2] = ["no learner slot is free", "too many learner members"];

impl World {
    pub(super) fn join_by_itself(&mut self, name: Name, via: Name, kills: &[u16]) -> Result<()> {
        let has_flag = self.programs.server.flags.contains("join");
        require(has_flag, "the server has no --join")?;
        let endpoint = self.coordinator(via, 1, false)?;
        let (_, listed) = self.list_members(&endpoint).map_err(skip)?;
        let (address, history) = (self.network.assign()?, endpoint.source.history);
        let via = &self.members[&endpoint.source.name];
        let config = Config {
            program: Program::Server,
            name: name.to_string(),
            address,
            by_name: self.settings.host_names,
            // These flags would create a cluster.
            peers: Vec::new(),
            joins: false,
            force: false,
            ..via.config.clone()
        };
        self.create_member(name, config, history, via.cluster)?;
        let password = self.scratch("password");
        std::fs::write(&password, PASSWORD)?;
        self.member(name).join_flags = vec![
            format!("--join={}", endpoint.api.url()),
            format!("--join-password-file={}", password.display()),
        ];
        self.history(history).harmed.insert(name);
        for &millis in kills {
            self.launch(name)?;
            self.wait(Duration::from_millis(millis.into()));
            self.stop_all(&[name], Shutdown::Kill)?;
        }
        self.launch(name)?;
        let role = if self.settings.serving_learners {
            Role::Learner
        } else {
            Role::Voter
        };
        let deadline = Instant::now() + DEADLINE;
        let found = loop {
            let serves = self.await_service(name, Instant::now() + REQUEST / 4)?;
            let list = self.list_members(&endpoint).ok();
            let found = list.map(|(_, list)| {
                let mut entries = list.into_iter();
                let own = entries.find(|entry| entry.address == Some(address));
                own.map(|entry| entry.role)
            });
            let running = self.members[&name].running.as_ref();
            let output = running.map(|running| running.process.output());
            let is_refused = found == Some(None)
                && (output.as_ref()).is_some_and(|log| NO_SLOT.iter().any(|it| log.contains(it)));
            if is_refused {
                self.stop_all(&[name], Shutdown::Kill)?;
                self.members.remove(&name);
                // Its last request may still succeed.
                self.wait(REQUEST / 4);
                if !matches!(self.id_at(&endpoint, address), Ok(None)) {
                    self.history(history).membership_unknown = true;
                }
                return Err(skip("the cluster has no free learner slot"));
            }
            if serves && found == Some(Some(role)) || output.is_none() || Instant::now() > deadline
            {
                break found.map(|found| (serves, found));
            }
        };

        // The later steps treat it like a member that the operator has added.
        self.stop(name)?;
        let member = self.member(name);
        member.join_flags.clear();
        member.config.joins = true;
        member.config.peers = (listed.into_iter().map(|entry| (entry.name, entry.url))).collect();
        match found {
            Some((true, Some(found))) if found == role => {
                self.history(history).add_member(address, role);
                return self.start(name);
            }
            Some((serves, found)) => {
                let what = format!(
                    "{name} should have joined as a {role:?}, but is listed as {found:?} (serving: {serves})"
                );
                self.report(5, Symptom::Unavailable, history, what);
            }
            None => {}
        }
        self.history(history).membership_unknown = true;
        Err(skip("the join did not finish"))
    }
}
