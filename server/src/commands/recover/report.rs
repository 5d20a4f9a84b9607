//! The plan in words. Its ID is a digest of everything that decides the result.
use std::time::SystemTime;

use indicatif::HumanBytes;
use sha2::{Digest as _, Sha256};
use varve_diagnosis::{LONG_REVISION_EFFECT, LONG_REVISION_REMEDY, REVISION_LIMIT};
use varve_state::directory::absolute;
use varve_state::recover::{Bump, Chosen, Served, Source, Survey};
use varve_syntax::shell;

use super::args::Args;
use super::output::Lines;
use super::peers::{Peers, State, Target};
use super::voters::Voters;
use crate::config::{Config, EngineKind};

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
    lines: Lines,
    /// The steps that follow the apply.
    later_steps: Vec<String>,
}

pub(super) fn over_quota(config: &Config, bytes: u64) -> Option<String> {
    let quota = config.quota_bytes().filter(|quota| bytes >= *quota)?;
    Some(format!(
        "Warning: {} exceeds the quota of {}, so writes would fail. Start all members with a --quota-backend-bytes above {bytes}.",
        HumanBytes(bytes),
        HumanBytes(quota)
    ))
}

/// The new revision. The clock advances until the apply, so these lines are not part of the plan's ID.
fn revision_lines(bump: Bump, highest: i64) -> Result<Vec<String>, String> {
    let Some(revision) = bump.revision(highest, SystemTime::now())? else {
        let line = "Warning: --bump-revision=0 keeps the data's revision and history, so revisions that clients have seen can repeat.";
        return Ok(vec![line.to_owned()]);
    };
    let bound = if bump == Bump::Clock {
        " or higher"
    } else {
        ""
    };
    let mut lines = vec![format!(
        "Continue at revision {revision}{bound}, and compact the history, so that clients resynchronize."
    )];
    if highest >= REVISION_LIMIT {
        lines.push(format!(
            "Warning: the data already has a revision of over 14 digits, and a recovery cannot lower it. {LONG_REVISION_EFFECT} {LONG_REVISION_REMEDY}"
        ));
    } else if revision >= REVISION_LIMIT {
        lines.push(format!(
            "Warning: --bump-revision gives a revision of over 14 digits. {LONG_REVISION_EFFECT}"
        ));
    }
    Ok(lines)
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
        let mut lines = Lines::default();
        lines.push(&format!("Sources of member {}", config.name));
        for source in &survey.sources {
            let unused = if source.is_allowed { "" } else { " (not used)" };
            lines.push(&format!("  {}{unused}", source.name));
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
            lines.push("Other members");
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

    pub(super) fn print(&self) {
        self.lines.print();
    }

    pub(super) fn replaced(&self) -> &str {
        &self.replaced
    }

    /// What to print after the apply, beginning with `result`.
    pub(super) fn after_apply(&self, result: Vec<String>) -> Lines {
        let mut lines = Lines::default();
        lines.extend(result);
        lines.push(&format!("Any old files are in {}.", self.replaced_paths()));
        lines.push("Next steps");
        lines.extend(self.later_steps.iter().map(|step| format!("  {step}")));
        lines
    }

    /// Tells an empty member, which needs no plan, that it joins `peer`.
    pub(super) fn start_only(&mut self, peer: &str, target: &Target) {
        let (warning, start) = (self.comparison(target), self.start());
        self.lines.extend(warning);
        self.lines.push(&format!(
            "This member is empty, and will now join {peer} and no other cluster. {start}"
        ));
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
        self.add_plan((plan, Vec::new()), Vec::new(), "")
    }

    /// States only positions. Equal IDs and a lower index do not prove that the recovered data includes this member's.
    fn comparison(&self, target: &Target) -> Option<String> {
        let Served {
            cluster_id,
            end: own,
            revisions: (revision, _),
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
        (voters, old_is_known): (&Voters, bool),
        engine: EngineKind,
    ) -> Result<String, String> {
        let bump = Bump::from(self.args.bump_revision);
        let (members, highest) = (&voters.list, self.survey.highest_revision());
        let unhashed = revision_lines(bump, highest)?;
        let mut plan = vec![
            format!("Use {}.", chosen.describe()),
            "Writes that none of these sources has are lost.".to_owned(),
        ];
        let cluster = chosen.served().cluster_id;
        let cluster = cluster.map_or("an unknown cluster".to_owned(), |id| {
            format!("cluster {id:x}")
        });
        let revision = match chosen.served().revisions {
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
        plan.extend(voters.notes.clone());
        plan.extend(voters.fork_warning.clone());
        if !old_is_known {
            plan.push(
                "Only the apply finds out which members the data had, and fails if one is running. Stop any that are not listed here \
                 for good, or both clusters can serve.".to_owned(),
            );
        }
        plan.extend(
            self.config
                .archive
                .iter()
                .map(|archive| format!("Supersede any history in {}.", archive.url)),
        );
        plan.extend(over_quota(self.config, chosen.bytes()));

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
            let url = voters.own_urls.first().map_or("", String::as_str);
            let follow = format!("--follow={}", shell::word(url.as_bytes()));
            let recover = match self.args.service {
                Some(_) => format!("`sudo varve recover --service {follow} --start`"),
                None => format!("`varve recover {follow}` with its own settings"),
            };
            self.later_steps.push(format!(
                "On each other member, run {recover} before anything starts it. Without that, old or empty members can form the old cluster again. The new one needs a majority to start."
            ));
        }
        if voters.drops_members {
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
        Ok(self.add_plan((plan, unhashed), first, &self.config.initial_cluster_token))
    }

    /// The peers are not part of the ID, because the first steps stop them.
    fn add_plan(
        &mut self,
        (mut plan, unhashed): (Vec<String>, Vec<String>),
        first_steps: Vec<String>,
        token: &str,
    ) -> String {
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
        let highest = self.survey.highest_revision();
        let digest = Sha256::digest(format!("{:?}", (sources, &plan, highest, token, words)));
        let id: Vec<_> = digest
            .iter()
            .take(6)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let id = id.concat();
        self.lines.push(&format!("Plan {id}"));
        self.lines
            .extend(plan.iter().chain(&unhashed).map(|line| format!("  {line}")));
        self.lines.push("Steps");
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
