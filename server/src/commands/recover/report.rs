//! The plan in words. Its ID is a digest of everything that decides the result.
use indicatif::HumanBytes;
use sha2::{Digest as _, Sha256};
use varve_raftnode::membership::Cluster;
use varve_state::directory::absolute;
use varve_state::recover::{Chosen, OwnEnd, Source, Survey};
use varve_syntax::shell;

use super::args::Args;
use super::peers::{Peers, State, Target};
use crate::config::{Config, EngineKind, InitialCluster};

/// Equal IDs do not prove a common history, so only one command that reads all files can compare members safely.
const COMPARISON: &str = "If one has any files that are not among the sources above, copy its data and WAL directories here, and \
    print a new plan with them as further arguments, each after --use if this command has that flag. If you cannot copy them, print a plan on each, and apply only the one with the \
    highest term, then index. That can lose writes if a plan fails, or after any earlier recovery, restore or forced start.";

pub(super) struct Report<'a> {
    args: &'a Args,
    config: &'a Config,
    survey: &'a Survey<'a>,
    peers: &'a Peers,
    replaced: String,
    lines: Vec<String>,
    /// The steps that follow the apply.
    later_steps: Vec<String>,
}

/// Names and paths come from files and peers, and must not control the terminal.
pub(super) fn printable(text: &str) -> String {
    let escape = |c: char| match c {
        c if c.is_control() && c != '\n' => c.escape_default().to_string(),
        c => c.to_string(),
    };
    text.chars().map(escape).collect()
}

pub(super) fn over_quota(config: &Config, bytes: u64) -> Option<String> {
    let quota = config.quota_bytes().filter(|quota| bytes >= *quota)?;
    Some(format!(
        "Warning: {} exceeds the quota of {}, so writes would fail. Start all members with a --quota-backend-bytes above {bytes}.",
        HumanBytes(bytes),
        HumanBytes(quota)
    ))
}

fn lists(members: &InitialCluster, urls: &[String]) -> bool {
    members
        .iter()
        .any(|(_, new)| new.iter().any(|url| urls.contains(url)))
}

/// A warning unless the voters stay the same, because only then do the majorities of both clusters always overlap.
pub(super) fn other_voters(old: &Cluster, members: &InitialCluster) -> Option<String> {
    let is_same = old.voters().count() == members.len()
        && old.voters().all(|it| lists(members, &it.peer_urls));
    let voters: Vec<_> = old.voters().map(|it| it.peer_urls.join(", ")).collect();
    (!is_same).then(|| {
        format!(
            "Warning: the old cluster had other voters ({}). If they return, both clusters can serve.",
            voters.join("; ")
        )
    })
}

/// A warning if the new cluster depends on members that the old one did not have, as outdated settings would list them.
fn unknown_voters(old: &Cluster, members: &InitialCluster) -> Option<String> {
    let old_urls: Vec<_> = old.members().flat_map(|it| &it.peer_urls).collect();
    let unknown = members
        .iter()
        .filter(|(_, urls)| !urls.iter().any(|url| old_urls.contains(&url)));
    let names: Vec<_> = unknown.map(|(name, _)| name.as_str()).collect();
    (members.len() > 1 && 2 * names.len() >= members.len()).then(|| {
        format!(
            "Warning: the new cluster has no majority without {}, which the old one did not have. If those machines do not \
             exist, correct --initial-cluster or add --alone, and print a new plan.",
            names.join(", ")
        )
    })
}

impl<'a> Report<'a> {
    /// `replaced` names the directories for the member's old files.
    pub(super) fn new(
        args: &'a Args,
        config: &'a Config,
        survey: &'a Survey<'a>,
        peers: &'a Peers,
        replaced: String,
    ) -> Self {
        let mut lines = vec![format!("Sources of member {}", config.name)];
        for source in &survey.sources {
            let unused = if source.is_allowed { "" } else { " (not used)" };
            lines.push(format!("  {}{unused}", source.name));
            let time = source.time.iter().map(|time| format!("as of {time}"));
            lines.extend(
                source
                    .findings
                    .iter()
                    .cloned()
                    .chain(time)
                    .map(|line| format!("    {line}")),
            );
        }
        if !peers.others.is_empty() {
            lines.push("Other members".to_owned());
            lines.extend(
                peers
                    .others
                    .iter()
                    .map(|peer| format!("  {}: {}", peer.name, peer.state)),
            );
        }
        Self {
            args,
            config,
            survey,
            peers,
            replaced,
            lines,
            later_steps: Vec::new(),
        }
    }

    pub(super) fn text(&self) -> String {
        self.lines.join("\n")
    }

    pub(super) fn replaced(&self) -> &str {
        &self.replaced
    }

    pub(super) fn after_apply(&self) -> String {
        let steps = self.later_steps.iter().map(|step| format!("\n  {step}"));
        format!(
            "Any old files are in {}.\nNext steps{}",
            self.replaced_paths(),
            steps.collect::<String>()
        )
    }

    pub(super) fn start_only(&self, result: &str) -> String {
        format!("{}\n{result} {}", self.text(), self.start())
    }

    /// Returns the plan's ID.
    pub(super) fn join(&mut self, target: &Target) -> String {
        self.later_steps = vec![self.start()];
        let mut plan = vec![
            format!(
                "Empty this member, so that it joins cluster {:x} and gets its data from there.",
                target.cluster_id
            ),
            "That cluster does not get any writes that only this member has. `etcd-dump-db diff` can find them in the moved files.".to_owned(),
        ];
        plan.extend(self.comparison(target));
        plan.extend(self.survey.sources.iter().flat_map(Source::blind_spots));
        self.add_plan(plan, Vec::new(), "")
    }

    /// States only positions. Equal IDs and a lower index do not prove that the recovered data includes this member's.
    pub(super) fn comparison(&self, target: &Target) -> Option<String> {
        let OwnEnd {
            cluster_id,
            entry: own,
            revision,
        } = self.survey.own_end();
        let Some(recovery) = target.provenance else {
            return (own.1 > 0).then(|| format!(
                "Warning: this member's log ends at term {}, index {}, and may be longer than the recovered data's. No member that \
                 responds knows where that ended.",
                own.0, own.1
            ));
        };
        let (term, index) = recovery.source_end;
        match (cluster_id, recovery.source_cluster_id) {
            (Some(id), Some(theirs)) if id != theirs => Some(format!(
                "Warning: this member's data is from cluster {id:x}, and the last recovery used cluster {theirs:x}, so they cannot be compared."
            )),
            (None, _) | (_, None) => (own.1 > 0).then(|| {
                "Warning: a snapshot does not name its cluster, so nothing shows that the recovered data includes this member's."
                    .to_owned()
            }),
            _ => {
                // A rewind to a revision has no position, and a database of etcd 3.4 no term.
                let log = (term > 0 && own > (term, index)).then(|| format!(
                    "Warning: this member's log goes on to term {}, index {}, and the recovered data ended at term {term}, index {index}.",
                    own.0, own.1
                ));
                // A restore keeps the cluster ID, but resets the log, so only the revisions may be comparable.
                let served = (revision > recovery.source_revision).then(|| format!(
                    "Warning: this member has served revision {revision}, and the recovered data ended at revision {}.",
                    recovery.source_revision
                ));
                log.into_iter().chain(served).reduce(|log, served| format!("{log} {served}"))
            }
        }
    }

    /// Returns the plan's ID.
    pub(super) fn recover(
        &mut self,
        chosen: &Chosen<'_>,
        members: &InitialCluster,
        engine: EngineKind,
    ) -> String {
        let mut plan = vec![
            format!("Use {}.", chosen.describe()),
            "Writes that none of these sources has are lost.".to_owned(),
        ];
        let cluster = chosen.cluster_id();
        let cluster = cluster.map_or("an unknown cluster".to_owned(), |id| {
            format!("cluster {id:x}")
        });
        let revision = match chosen.revisions() {
            (0, _) => "an unknown revision".to_owned(),
            (low, high) if low == high => format!("revision {low}"),
            (low, high) => format!("a revision from {low} to {high}"),
        };
        plan.push(format!(
            "The data is from {cluster}, and ends at {revision}."
        ));
        plan.extend(chosen.notes());
        plan.push(format!(
            "Create a new cluster with the voters {members}, with the {engine} engine on this member."
        ));
        let highest = self.survey.highest_revision();
        plan.push(format!("Continue above revision {highest}, and compact the history, so that clients resynchronize."));
        plan.extend(
            self.config
                .archive
                .iter()
                .map(|archive| format!("Supersede any history in {}.", archive.url)),
        );
        plan.extend(over_quota(self.config, chosen.bytes()));

        let old = chosen.members().or(self.survey.own_members());
        let old_voters = old
            .into_iter()
            .flat_map(Cluster::voters)
            .map(|it| &it.peer_urls);
        let configured = self.config.initial_cluster.iter().map(|(_, urls)| urls);
        let drops_members = old_voters
            .chain(configured)
            .any(|urls| !lists(members, urls))
            || self.config.join.is_some() && members.len() == 1;
        plan.extend(match old {
            Some(old) => other_voters(old, members),
            None if drops_members => Some("Warning: the old cluster had other voters. If they return, both clusters can serve.".to_owned()),
            None => Some(
                "Only the apply finds out which members the data had, and fails if one is running. Stop any that are not listed here \
                 for good, or both clusters can serve.".to_owned(),
            ),
        });

        plan.extend(old.and_then(|old| unknown_voters(old, members)));

        // `--use` may only be meant to skip an unreadable source, so it does not end the comparison.
        let intent = if self.survey.is_deliberate() {
            "This plan discards any later writes that they have. If you want those: "
        } else {
            ""
        };
        let comparison = format!("{intent}{COMPARISON}");
        let mut first: Vec<_> = (self.peers.rivals(Some(chosen)))
            .map(|(name, _)| {
                format!("Warning: {name} may have later writes, which this plan discards. If you want those, recover there instead.")
            })
            .collect();
        let names = |test: fn(&State) -> bool| {
            let matching = self.peers.others.iter().filter(|peer| test(&peer.state));
            Some(
                matching
                    .map(|peer| &*peer.name)
                    .collect::<Vec<_>>()
                    .join(", "),
            )
            .filter(|it| !it.is_empty())
        };
        first.extend(names(State::has_data).map(|names| format!("Stop {names}.")));
        first.extend(
            names(State::is_uncompared)
                .map(|names| format!("Make sure that these are stopped: {names}. {comparison}")),
        );
        self.later_steps = vec![self.start()];
        if members.len() > 1 {
            // The other members' settings may be from before this one was added.
            let url = self
                .config
                .peer_urls()
                .into_iter()
                .next()
                .unwrap_or_default();
            let follow = format!("--follow={}", shell::word(url.as_bytes()));
            let recover = match self.args.service {
                Some(_) => format!("`sudo varve recover --service {follow} --start`"),
                None => format!("`varve recover {follow}` with its own settings"),
            };
            self.later_steps.push(format!(
                "On each other member, run {recover} before anything starts it. Without that, old or empty members can form the old cluster again. The new one needs a majority to start."
            ));
        }
        if drops_members {
            let urls: Vec<_> = self
                .config
                .advertise_client_urls
                .iter()
                .map(ToString::to_string)
                .collect();
            self.later_steps.push(format!(
                "To add a member, start it empty, with --join {}. If it has old data, first run `varve recover --follow` with those settings.",
                shell::word(urls.join(",").as_bytes())
            ));
        }
        self.add_plan(plan, first, &self.config.initial_cluster_token)
    }

    /// The peers are not part of the ID, because the first steps stop them.
    fn add_plan(&mut self, mut plan: Vec<String>, first_steps: Vec<String>, token: &str) -> String {
        plan.push(format!(
            "Move this member's files to {}.",
            self.replaced_paths()
        ));
        let sources = self.survey.sources.iter();
        let sources: Vec<_> = sources
            .map(|it| (&it.name, &it.findings, it.ends().collect::<Vec<_>>()))
            .collect();
        let mut words = self.args.words();
        words.retain(|word| word != "--start");
        let digest = Sha256::digest(format!("{:?}", (sources, &plan, token, words)));
        let id: Vec<_> = digest
            .iter()
            .take(6)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let id = id.concat();
        self.lines.push(format!("Plan {id}"));
        self.lines
            .extend(plan.iter().map(|line| format!("  {line}")));
        self.lines.push("Steps".to_owned());
        let apply = "Apply the plan with the command below.".to_owned();
        let steps = first_steps.iter().chain([&apply]).chain(&self.later_steps);
        self.lines.extend(
            steps
                .zip(1..)
                .map(|(step, number)| format!("  {number}. {step}")),
        );
        id
    }

    fn replaced_paths(&self) -> String {
        let dirs = [&self.config.data_dir]
            .into_iter()
            .chain(&self.config.wal_dir);
        let paths = dirs.map(|dir| absolute(&dir.join(&self.replaced)).display().to_string());
        paths.collect::<Vec<_>>().join(" and ")
    }

    /// A report is stored, and `--start` can differ between runs, so each run says itself how to start a service.
    fn start(&self) -> String {
        match &self.args.service {
            Some(_) => "This member is then ready to start.".to_owned(),
            // Without it, empty members could create a cluster.
            None if self.config.join.is_some() => {
                "Start this member with these settings, including --join.".to_owned()
            }
            None => "Start this member as usual.".to_owned(),
        }
    }
}
