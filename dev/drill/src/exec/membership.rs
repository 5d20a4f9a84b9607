//! Adds, promotes, removes and moves members.

use std::sync::Arc;

use anyhow::Result;
use serde_json::{Value, json};
use varve_testkit::try_wait_for;

use super::{REQUEST, World, require, skip};
use crate::api::{items, number};
use crate::clients::Endpoint;
use crate::member::{Config, Member, Program};
use crate::model::{Address, Role};
use crate::plan::Name;

/// Parts of the errors that prove that a membership change had no effect.
const REJECTIONS: [&str; 5] = ["learner", "exists", "not found", "unhealthy", "not enough"];

/// An entry of a member list.
#[derive(Debug)]
pub(super) struct Listed {
    pub(super) id: u64,
    pub(super) role: Role,
    pub(super) address: Option<Address>,
    pub(super) name: String,
    pub(super) url: String,
}

impl World {
    /// Returns the ID of the responding member, and its member list.
    pub(super) fn list_members(&self, endpoint: &Endpoint) -> Result<(u64, Vec<Listed>)> {
        let response = endpoint.api.call(
            "cluster/member/list",
            &json!({"linearizable": true}),
            REQUEST,
        )?;
        Ok((
            number(&response["header"]["member_id"]),
            self.parse_members(&response),
        ))
    }

    fn parse_members(&self, response: &Value) -> Vec<Listed> {
        let parse = |entry: &Value| {
            let (id, url) = (
                number(&entry["ID"]),
                entry["peerURLs"][0].as_str().unwrap_or_default(),
            );
            Listed {
                id,
                role: if entry["isLearner"] == true {
                    Role::Learner
                } else {
                    Role::Voter
                },
                address: self.network.lookup(url),
                name: entry["name"]
                    .as_str()
                    .map_or_else(|| format!("{id:x}"), str::to_owned),
                url: url.to_owned(),
            }
        };
        items(&response["members"]).iter().map(parse).collect()
    }

    /// Returns a serving member of the same history as `name`, if the cluster will have a quorum after a change that
    /// `adds` voters, and that leaves out `name` if it `leaves`.
    pub(super) fn coordinator(
        &mut self,
        name: Name,
        adds: usize,
        leaves: bool,
    ) -> Result<Arc<Endpoint>> {
        let history = self.active(name)?.history();
        let mut serving =
            self.settle(&self.select(|member| member.history() == history && !member.is_retired))?;
        serving.retain(|other| !leaves || *other != name);
        let leaving = usize::from(leaves && self.is_voter(&self.members[&name]));
        let voters = self.history(history).voters().count() + adds - leaving;
        require(
            !serving.is_empty() && serving.len() + adds > voters / 2,
            "the cluster would have no quorum",
        )?;
        self.endpoint(serving[0])
    }

    fn change(&self, endpoint: &Endpoint, method: &str, request: &Value) -> Result<Value> {
        let result = endpoint
            .api
            .call(&format!("cluster/member/{method}"), request, REQUEST * 3);
        result.map_err(|error| {
            let text = error.to_string();
            if !REJECTIONS.iter().any(|rejection| text.contains(rejection)) {
                self.history(endpoint.source.history).membership_unknown = true;
            }
            skip(format_args!("member {method} failed: {text}"))
        })
    }

    pub(super) fn id_at(&self, endpoint: &Endpoint, address: Address) -> Result<Option<u64>> {
        let (_, listed) = self.list_members(endpoint).map_err(skip)?;
        Ok(listed
            .iter()
            .find(|entry| entry.address == Some(address))
            .map(|entry| entry.id))
    }

    fn listed_id(&self, endpoint: &Endpoint, name: Name) -> Result<String> {
        let id = self.id_at(endpoint, self.members[&name].config.address)?;
        Ok(id
            .ok_or_else(|| skip(format_args!("{name} is not listed")))?
            .to_string())
    }

    /// Returns an address. To reuse one, it decommissions a retired member if necessary.
    fn claim_address(&mut self, reuse: bool) -> Result<Address> {
        if reuse {
            if let Some(address) = self.vacated.pop() {
                return Ok(address);
            }
            if let Some(&name) = self.select(|member| member.is_retired).first() {
                self.stop(name)?;
                let address = self.members[&name].config.address;
                self.members.remove(&name);
                self.copies = None;
                return Ok(address);
            }
        }
        self.network.assign()
    }

    pub(super) fn add_new(
        &mut self,
        name: Name,
        via: Name,
        learner: bool,
        reuse_address: bool,
    ) -> Result<()> {
        let endpoint = self.coordinator(via, usize::from(!learner), false)?;
        let address = self.claim_address(reuse_address)?;
        let role = if learner { Role::Learner } else { Role::Voter };
        let result = self.join(&endpoint, name, name.to_string(), address, role);
        // The operator may try again later.
        if result.is_err() && !self.history(endpoint.source.history).membership_unknown {
            self.vacated.push(address);
        }
        result
    }

    /// Adds a retired member to the cluster of `via`, with an empty disk.
    pub(super) fn add_again(&mut self, name: Name, via: Name) -> Result<()> {
        let endpoint = self.coordinator(via, 1, false)?;
        self.stop(name)?;
        let config = self.members[&name].config.clone();
        self.join(&endpoint, name, config.name, config.address, Role::Voter)
    }

    fn join(
        &mut self,
        endpoint: &Endpoint,
        name: Name,
        flag: String,
        address: Address,
        role: Role,
    ) -> Result<()> {
        let by_name = self.settings.host_names;
        let request = json!({"peerURLs": [self.network.peer_url(address, by_name)], "isLearner": role == Role::Learner});
        let mut listed = self.parse_members(&self.change(endpoint, "add", &request)?);
        listed.retain(|entry| entry.address != Some(address));
        let (via, history) = (
            &self.members[&endpoint.source.name],
            endpoint.source.history,
        );
        let config = Config {
            program: Program::Server,
            name: flag,
            address,
            by_name,
            peers: listed
                .into_iter()
                .map(|entry| (entry.name, entry.url))
                .collect(),
            joins: true,
            force: false,
            ..via.config.clone()
        };
        self.create_member(name, config, history, via.cluster)?;
        self.history(history).add_member(address, role);
        self.history(history).harmed.insert(name);
        // The new member compares its flags with the list of any peer, so all of them must have applied the change.
        for peer in self.select(|member| member.history() == history) {
            if let Ok(peer) = self.endpoint(peer) {
                peer.api.responds(REQUEST / 8);
            }
        }
        self.start(name)
    }

    pub(super) fn promote(&mut self, name: Name) -> Result<()> {
        let member = self.active(name)?;
        require(
            member.is_awake() && !self.is_voter(member),
            "it is not a running learner",
        )?;
        let (history, address) = (member.history(), member.config.address);
        let endpoint = self.coordinator(name, 1, false)?;
        let request = json!({"ID": self.listed_id(&endpoint, name)?});
        let is_behind = |result: &Result<_>| {
            result
                .as_ref()
                .is_err_and(|error| error.to_string().contains("in sync"))
        };
        let attempt = || {
            Some(self.change(&endpoint, "promote", &request)).filter(|result| !is_behind(result))
        };
        try_wait_for(REQUEST * 3, attempt)
            .ok_or_else(|| skip("the learner did not catch up"))??;
        self.history(history).add_member(address, Role::Voter);
        Ok(())
    }

    pub(super) fn remove(&mut self, name: Name) -> Result<()> {
        let endpoint = self.coordinator(name, 0, true)?;
        let address = self.members[&name].config.address;
        let id = self.listed_id(&endpoint, name)?;
        self.change(&endpoint, "remove", &json!({"ID": id}))?;
        self.history(endpoint.source.history)
            .members
            .remove(&address);
        self.member(name).is_retired = true;
        self.stop(name)
    }

    /// Replaces a failed member as the guide describes.
    pub(super) fn replace(&mut self, name: Name) -> Result<()> {
        self.stop(name)?;
        let endpoint = self.coordinator(name, 0, true)?;
        let address = self.members[&name].config.address;
        if let Some(id) = self.id_at(&endpoint, address)? {
            self.change(&endpoint, "remove", &json!({"ID": id.to_string()}))?;
        }
        self.history(endpoint.source.history)
            .members
            .remove(&address);
        self.member(name).is_retired = true;
        self.add_again(name, endpoint.source.name)
    }

    pub(super) fn change_address(&mut self, name: Name, reuse: bool) -> Result<()> {
        let is_alone = self.cluster_of(name)?.len() == 1;
        let Member { disk, forcing, .. } = self.active(name)?;
        require(
            !disk.is_hidden() && forcing.is_none(),
            "the member is not in its normal state",
        )?;
        let endpoint = self.coordinator(name, 0, !is_alone)?;
        let id = self.listed_id(&endpoint, name)?;
        let (old, new) = (
            self.members[&name].config.address,
            self.claim_address(reuse)?,
        );
        let url = self
            .network
            .peer_url(new, self.members[&name].config.by_name);
        self.change(&endpoint, "update", &json!({"ID": id, "peerURLs": [url]}))?;
        self.stop(name)?;
        {
            let mut history = self.history(endpoint.source.history);
            let role = history.members.remove(&old).unwrap_or(Role::Voter);
            history.add_member(new, role);
        }
        self.vacated.push(old);
        let member = self.member(name);
        (member.config.address, member.contents.listed_at) = (new, new);
        // An older copy has the old address, which the operator would have to update again.
        member.backup = None;
        self.start(name)
    }

    pub(super) fn respell(&mut self, name: Name) -> Result<()> {
        self.active(name)?;
        self.stop(name)?;
        self.member(name).config.by_name ^= true;
        self.start(name)
    }

    /// Once a forced member serves, updates its peer URL and takes the flag off.
    pub(super) fn finish_forcing(&mut self, name: Name) -> Result<()> {
        let (Some(keep_flag), Ok(endpoint)) = (self.members[&name].forcing, self.endpoint(name))
        else {
            return Ok(());
        };
        let Ok((id, listed)) = self.list_members(&endpoint) else {
            return Ok(());
        };
        let address = self.members[&name].config.address;
        let request = json!({"ID": id.to_string(), "peerURLs": [self.peer_url(name)]});
        if listed
            .iter()
            .any(|entry| entry.id == id && entry.address != Some(address))
            && endpoint
                .api
                .call("cluster/member/update", &request, REQUEST)
                .is_err()
        {
            return Ok(());
        }
        let member = self.member(name);
        (
            member.forcing,
            member.config.force,
            member.contents.listed_at,
        ) = (None, keep_flag, address);
        if !keep_flag {
            self.stop(name)?;
            self.start(name)?;
        }
        Ok(())
    }
}
