//! Restores, forces, copies and clones.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;

use anyhow::Result;
use varve_testkit::Signal;

use super::{COMMIT_WAIT, REQUEST, World, require, skip};
use crate::disk::kind_of;
use crate::files;
use crate::finding::Case;
use crate::member::{Config, Contents, Program};
use crate::model::Extent;
use crate::plan::{Copying, File, Name, Others, Pace, Shutdown, Tool};
use crate::programs::{Programs, run};

/// The writes after a snapshot or a backup that make it differ from the live data.
pub(super) const LATER_WRITES: usize = 5;

/// Without a bump, Varve derives the cluster ID from the token alone, as etcd does.
pub(super) const KEEP_IDS: Option<u32> = Some(0);

/// The program that restores, and its `--bump-revision`.
type Restorer = (Tool, Option<u32>);
type Backup<'a> = (&'a Path, &'a Extent, Restorer);

impl World {
    pub(super) fn restore(
        &mut self,
        names: &[Name],
        pace: Pace,
        new_token: bool,
        restorer: Restorer,
    ) -> Result<()> {
        let first = self.existing(names)?[0];
        let cluster = self.active(first)?.cluster;
        for name in self.settle(&self.cluster_of(first)?)? {
            if self.members[&name].contents.is_intact() && self.save_snapshot(name).is_ok() {
                self.write_keys(name, LATER_WRITES);
                break;
            }
        }
        let snapshot = self.snapshots.get(&cluster).cloned();
        let (path, extent) =
            snapshot.ok_or_else(|| skip("no intact member can provide a snapshot"))?;
        self.rebuild(names, pace, new_token, Some((&path, &extent, restorer)))
    }

    pub(super) fn save_snapshot(&mut self, name: Name) -> Result<()> {
        let (endpoint, path) = (self.endpoint(name)?, self.scratch("snapshot"));
        let at_least = self.clients.read(&endpoint, REQUEST)?;
        fs::write(&path, endpoint.api.snapshot(REQUEST)?)?;
        let extent = Extent {
            history: endpoint.source.history,
            at_least,
            horizon: self.clients.model.lock().horizon(),
        };
        self.snapshots
            .insert(self.members[&name].cluster, (path, extent));
        Ok(())
    }

    /// With the same token, this would be indistinguishable from wiping the members.
    pub(super) fn recreate(&mut self, names: &[Name], pace: Pace) -> Result<()> {
        self.rebuild(names, pace, true, None)
    }

    /// Gives members new directories that belong to a new history with the same addresses.
    pub(super) fn rebuild(
        &mut self,
        names: &[Name],
        pace: Pace,
        new_token: bool,
        backup: Option<Backup<'_>>,
    ) -> Result<()> {
        let first = self.existing(names)?[0];
        let cluster = self.cluster_of(first)?;
        let mut chosen = names.to_vec();
        chosen.retain(|name| cluster.contains(name));
        let Config {
            mut token,
            mut archive,
            ..
        } = self.members[&first].config.clone();
        if new_token {
            token = format!("drill-{}", self.unique());
        }
        if backup.is_none() {
            archive = self.scratch("archive");
            fs::create_dir(&archive)?;
        }
        let addresses: Vec<_> = cluster
            .iter()
            .map(|name| self.members[name].config.address)
            .collect();
        // etcd and earlier releases cannot agree on a revision. Empty ones derive their cluster ID from the token.
        let can_agree = cluster.iter().all(|name| self.is_under_test(*name));
        let backup = backup.map(|(path, extent, (tool, bump))| {
            let keeps_ids = !can_agree && (bump.is_none() || pace == Pace::RestEmpty);
            (
                path,
                extent,
                (tool, if keeps_ids { KEEP_IDS } else { bump }),
            )
        });
        let history = match backup {
            Some((_, extent, _)) => self
                .clients
                .model
                .lock()
                .restore(extent, &token, &addresses),
            None => self.clients.model.lock().found(&token, &addresses),
        };
        self.history(history).may_send_snapshots |= self.settings.may_send_snapshots();
        let affected = if pace == Pace::RestEmpty {
            &cluster
        } else {
            &chosen
        };
        if pace != Pace::InTurn {
            self.stop_all(affected, Shutdown::Kill)?;
        }
        for &name in affected {
            self.stop(name)?;
            self.take_over_disk(name)?;
            let peers = self.peers(name, &cluster);
            let member = self.member(name);
            member.config = Config {
                peers,
                token: token.clone(),
                joins: false,
                force: false,
                archive: archive.clone(),
                ..member.config.clone()
            };
            (member.forcing, member.contents) =
                (None, Contents::empty(history, member.config.address));
            files::delete(&member.disk.root)?;
            match backup {
                Some(backup) if chosen.contains(&name) => self.restore_member(name, backup)?,
                Some(_) => self.note_lost_log(name, Case::LostLog),
                None => {}
            }
            if pace == Pace::InTurn {
                self.start(name)?;
                self.observe()?;
            }
        }
        if pace == Pace::InTurn {
            Ok(())
        } else {
            self.launch_all(affected)
        }
    }

    pub(super) fn restore_member(
        &mut self,
        name: Name,
        (snapshot, extent, (tool, bump)): Backup<'_>,
    ) -> Result<()> {
        let staged = self.scratch("restored");
        let Programs { tools, server, .. } = &self.programs;
        // etcd does not correct what older tools leave behind.
        let path = tools.get(&tool).filter(|_| !server.is_etcd);
        let mut command = Command::new(path.cloned().unwrap_or_else(|| server.utl()));
        self.log(format_args!(
            "   restoring {name} with {}",
            command.get_program().display()
        ));
        command
            .args(["snapshot", "restore"])
            .arg(snapshot)
            .arg("--data-dir")
            .arg(&staged);
        command.args(self.identity_flags(name));
        // Only the tool under test bumps the revision by default.
        let is_own = !server.is_etcd && command.get_program() == server.utl();
        if let Some(count) = bump.filter(|count| is_own || *count > 0) {
            command.arg(format!("--bump-revision={count}"));
            command.args((!is_own).then_some("--mark-compacted"));
        }
        run(&mut command)?;
        self.install_restored(name, &staged)?;
        let contents = &mut self.member(name).contents;
        contents.extent.at_least.clone_from(&extent.at_least);
        contents.extent.horizon = extent.horizon;
        Ok(())
    }

    pub(super) fn identity_flags(&self, name: Name) -> [String; 4] {
        let config = &self.members[&name].config;
        [
            format!("--name={}", config.name),
            format!("--initial-cluster={}", self.initial_cluster(name)),
            format!("--initial-cluster-token={}", config.token),
            format!("--initial-advertise-peer-urls={}", self.peer_url(name)),
        ]
    }

    pub(super) fn install_restored(&mut self, name: Name, staged: &Path) -> Result<()> {
        let member = self.member(name);
        member.disk.import(staged)?;
        (member.contents.restored, member.contents.established) = (true, true);
        files::delete(staged)?;
        self.convert(name, "lsm")
    }

    pub(super) fn twin(&mut self, of: Name, names: &[Name]) -> Result<()> {
        let flags = self
            .cluster_of(of)?
            .into_iter()
            .map(|name| self.members[&name].config.name.clone());
        let labels: Vec<_> = names.iter().copied().zip(flags).collect();
        self.create_cluster(&labels, &self.members[&of].config.token.clone())?;
        self.launch_all(&names[..labels.len()])
    }

    fn require_forceable(&self, name: Name) -> Result<()> {
        let member = self.active(name)?;
        let has_log = !member.disk.is_hidden() && !member.disk.files(File::Wal).is_empty();
        require(
            has_log && member.contents.established && self.is_voter(member),
            "it is not a voter with a WAL",
        )
    }

    pub(super) fn force(&mut self, name: Name, keep_flag: bool, others: Others) -> Result<()> {
        self.require_forceable(name)?;
        let mut former = self.cluster_of(name)?;
        self.note_served(name);
        let mut returning = former.clone();
        returning.retain(|other| {
            others == Others::StartedAgain && *other != name && self.members[other].is_awake()
        });
        self.stop_all(&former, Shutdown::Term)?;
        self.take_over_disk(name)?;
        let member = self.member(name);
        (member.config.force, member.forcing) = (true, Some(keep_flag));
        self.start(name)?;
        self.launch_all(&returning)?;
        self.observe()?;
        former.retain(|other| *other != name && others == Others::AddedAgain);
        former
            .into_iter()
            .try_for_each(|other| self.add_again(other, name))
    }

    pub(super) fn back_up(&mut self, name: Name, how: Copying) -> Result<()> {
        self.require_forceable(name)?;
        let backup = self.copy_directory(name, how)?;
        self.member(name).backup = Some(backup);
        Ok(())
    }

    pub(super) fn clone_member(
        &mut self,
        name: Name,
        to: Name,
        how: Copying,
        keep_flag: bool,
    ) -> Result<()> {
        self.require_forceable(name)?;
        let (copy, contents) = self.copy_directory(name, how)?;
        self.write_keys(name, LATER_WRITES);
        let config = Config {
            program: Program::Server,
            address: self.network.assign()?,
            peers: Vec::new(),
            joins: false,
            force: true,
            ..self.members[&name].config.clone()
        };
        let cluster = self.unique();
        self.create_member(to, config, contents.extent.history, cluster)?;
        let clone = self.member(to);
        clone.disk.import(&copy)?;
        (clone.contents, clone.forcing) = (contents, Some(keep_flag));
        self.start(to)
    }

    fn copy_directory(&mut self, name: Name, how: Copying) -> Result<(PathBuf, Contents)> {
        let path = self.scratch("copy");
        let (Copying::Live { wal_first, writes }, true) = (how, self.members[&name].is_awake())
        else {
            let was_running = self.members[&name].running.is_some();
            self.note_served(name);
            self.stop(name)?;
            let member = &self.members[&name];
            member.disk.export_data(&path, |_| true)?;
            member.disk.export_wal(&path)?;
            let contents = member.contents.clone();
            if was_running {
                self.start(name)?;
            }
            return Ok((path, contents));
        };
        let _paused = self.clients.pause.write();
        let member = &self.members[&name];
        let is_snapshot = |file: &Path| kind_of(file) == Some(File::Snapshot);
        let is_temporary = |file: &Path| file.extension() == Some(OsStr::new("tmp"));
        for is_first in [true, false] {
            if !is_first {
                self.write_keys(name, writes.into());
            }
            sleep(COMMIT_WAIT);
            // A torn file is a different fault, so each half is copied while the process is suspended.
            let signal = |signal| {
                member
                    .running
                    .iter()
                    .try_for_each(|running| running.process.signal(signal))
            };
            signal(Signal::STOP)?;
            if is_first == wal_first {
                member.disk.export_wal(&path)?;
                member.disk.export_data(&path, is_snapshot)?;
            } else {
                member
                    .disk
                    .export_data(&path, |file| !is_snapshot(file) && !is_temporary(file))?;
            }
            signal(Signal::CONT)?;
        }
        let mut contents = member.contents.clone();
        contents.extent.horizon = self.clients.model.lock().horizon();
        (contents.established, contents.killed) = (false, true);
        Ok((path, contents))
    }
}
