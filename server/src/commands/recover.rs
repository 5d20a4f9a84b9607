//! `varve recover`: plans and creates a new cluster after quorum loss or total loss (`docs/adr/0028-one-recovery-command.md`).
use std::error::Error;
use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::SystemTime;

use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use varve_machine::StartError;
use varve_raftnode::membership::Cluster;
use varve_state::directory::absolute;
use varve_state::evidence::Journal;
use varve_state::layout::{DataDir, unusable};
use varve_state::recover::{Chosen, ClusterId, NewCluster, Record, Request, Survey, Swap};
use varve_state::{Identity, MemberPlace};
use varve_syntax::shell;
use varve_vfs::{DynFs, durable, owner};

pub(super) use self::args::Args;
use self::output::{Lines, print, print_error};
use self::peers::{Peers, Target, Verdict};
use self::report::Report;
use self::voters::Voters;
use crate::config::{Config, EngineKind, Environment, Parsed};
use crate::start::archiving::nonce;

mod args;
mod output;
mod overridden;
mod peers;
mod report;
mod service;
mod voters;

type Failure = Box<dyn Error>;

/// The file in `tmp.recover` with the command of the apply.
const COMMAND: &str = "command";
const BLOCKED: &str = "The member cannot start until you fix that and repeat this command";

/// What an apply puts in the place of the member's files.
enum Action<'a> {
    Recover(Chosen<'a>, Voters),
    Follow(Target),
}

pub(super) fn run(args: &[OsString]) -> ExitCode {
    let args = match Args::read(args) {
        Ok(args) => args,
        Err(status) => return status,
    };
    match recover(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error(&format!("varve recover: {error}"));
            ExitCode::FAILURE
        }
    }
}

fn recover(args: &Args) -> Result<(), Failure> {
    let environment = Environment::of_process();
    service::enter(args, &environment)?;
    let Parsed::Run(run) = Config::parse(&args.member_flags, &environment)? else {
        return Err("these flags do not start a member; see 'varve recover --help'".into());
    };
    let config = run.config;
    overridden::check(args, &config, &run.warnings)?;
    if config.force_new_cluster {
        return Err("the member's settings have force-new-cluster, with which the recovered member would drop the others; remove it".into());
    }
    let (fs, dir) = (
        owner::preserving_fs(),
        DataDir::new(&config.data_dir, config.wal_dir.as_deref()),
    );
    if let Some(unit) = &args.service {
        service::check_directories(unit, &config, &dir)?;
    }
    let mut swap = Swap::new(fs.clone(), dir.clone());
    swap.check()?;
    let begun = dir.recovery().join(COMMAND);
    let unfinished = read_command(&fs, &begun)?;
    if let Some(record) = swap.pending()? {
        if args.apply.as_ref() != Some(&record.id) {
            print(&format!(
                "Plan {} was interrupted while it replaced the member's files, and has to be finished.",
                record.id
            ));
            print(&format!(
                "Next command: {}",
                unfinished.unwrap_or_else(|| args.to_apply(&record.id))
            ));
            return args
                .apply
                .as_ref()
                .map_or(Ok(()), |_| Err("that is another plan".into()));
        }
        swap.finish(&record)?;
        Lines::from_stored(&record.report).print();
        return service::start(args);
    }
    // A member's log advises this command without the operator's arguments, and so with other data.
    if let Some(command) = unfinished.as_ref().filter(|it| !args.has_same_choices(it)) {
        return Err(format!(
            "an apply with other arguments is running or was interrupted. To give it up, delete {}. To finish it, run: {command}",
            shell::path(&absolute(&dir.recovery()))
        )
        .into());
    }
    if let Some(record) = swap
        .latest()?
        .filter(|it| args.apply.as_ref() == Some(&it.id))
    {
        if let Some(command) = unfinished.filter(|command| !command.ends_with(&record.id)) {
            return Err(format!("plan {} was applied earlier, and a later apply has not finished. To finish that, run: {command}", record.id).into());
        }
        swap.abandon()?;
        // The files may have been deleted or the cluster recovered again since, so this proves nothing about a start.
        print(&format!(
            "Plan {} was applied earlier. At that time, its result was:",
            record.id
        ));
        Lines::from_stored(&record.report).print();
        print(
            "This run has not started the member or examined its files, so those steps may be out of date. If anything has \
             changed since, run the command without --apply for a new plan.",
        );
        return Ok(());
    }
    service::name_dependents(args)?;

    // A follower takes nothing from the archive, which the recovered cluster may be writing.
    let archive = config.archive.as_ref().filter(|_| args.follow.is_none());
    let request = Request {
        archive: archive.map(|archive| archive.url.clone()),
        keys: config.archive_keys()?,
        sources: args.sources.clone(),
        only: args.only.clone(),
        target: args.target(),
        timeline: args.timeline.clone(),
        committed_only: args.committed_only,
        ..Request::new(fs, dir)
    };
    let survey = Survey::read(&request);
    let chosen = survey.choose();
    let mut unread = Vec::new();
    let latest = match &chosen {
        Ok(chosen) if args.follow.is_none() => {
            (chosen.latest_members(&mut unread)).map_err(|error| {
                format!(
                    "failed to read the members in {}: {error}",
                    chosen.describe()
                )
            })?
        }
        _ => None,
    };
    let mut voters = Voters::choose(args, &config, latest.as_ref());
    if let Ok(voters) = &mut voters {
        voters.notes.extend(unread);
    }
    let peers = Peers::ask(
        (args, &config),
        &survey,
        chosen.as_ref().ok(),
        (latest.as_ref(), voters.as_ref().ok()),
    )?;
    let mut report = Report::new(args, &config, &survey, &peers, swap.next_name()?);
    let verdict = peers.verdict(
        &survey,
        chosen.as_ref().ok(),
        survey.is_deliberate(),
        args.follow.is_some(),
    );
    let is_empty = survey.sources[0].is_empty();
    // Files without entries do not replace the ones that an earlier `--follow` has moved.
    let moved_to = is_empty
        .then(|| Journal::read(&request.fs, &request.dir))
        .transpose()?
        .and_then(|it| it.moved_to);
    let plan = match (verdict, chosen) {
        (Verdict::Stop(reason), _) | (Verdict::Recover, Err(reason)) => Err(reason),
        // There is nothing to move, and so no plan to review. Even a WAL without entries would name another cluster.
        (Verdict::Follow(peer, target), _)
            if is_empty && !varve_raftnode::has_wal(&request.fs, &request.dir.wal)? =>
        {
            service::check_stopped(args)?;
            service::create_directories(args, &request.dir)?;
            follow(&request.fs, &request.dir, (&survey, &target), moved_to)?;
            report.start_only(&peer, &target);
            report.print();
            return service::start(args);
        }
        (Verdict::Follow(_, target), _) => Ok((report.join(&target), Action::Follow(target))),
        (Verdict::Recover, Ok(chosen)) => voters.map_err(|it| it.to_string()).and_then(|voters| {
            let id = report.recover(
                &chosen,
                (&voters, latest.is_some()),
                engine(&config, &chosen),
            )?;
            Ok((id, Action::Recover(chosen, voters)))
        }),
    };
    let (id, action) = plan.inspect_err(|_| report.print())?;
    match &args.apply {
        None => {
            report.print();
            print(&format!("Next command: {}", args.to_apply(&id)));
            return Ok(());
        }
        Some(given) if *given != id => {
            return Err(format!("plan {given} does not match the sources, the settings and the arguments; run the command without --apply for a new plan").into());
        }
        Some(_) => {}
    }

    let voters = match &action {
        Action::Recover(_, voters) => Some(voters),
        Action::Follow(_) => None,
    };
    let check_stopped = |old: Option<&Cluster>| {
        service::check_stopped(args)?;
        let known = (latest.as_ref().or(old), voters);
        Peers::ask((args, &config), &survey, None, known)?.check_stopped(voters.is_some())
    };
    check_stopped(None)?;
    service::create_directories(args, &request.dir)?;
    let root = swap.begin()?;
    let prepare = || -> Result<Record, Failure> {
        durable::write_file(&*request.fs, &begun, args.to_apply(&id).as_bytes(), 0o600)
            .map_err(unusable(&begun))?;
        let (mut result, old_members) = match &action {
            Action::Recover(chosen, voters) => build(args, &config, chosen, voters, &root)?,
            Action::Follow(target) => {
                let moved_to = moved_to
                    .clone()
                    .or_else(|| Some(report.replaced().to_owned()));
                follow(
                    &request.fs,
                    &DataDir::new(&root, None),
                    (&survey, target),
                    moved_to,
                )?;
                (Vec::new(), None)
            }
        };
        if let (None, Some(old), Some(planned)) = (&latest, &old_members, voters) {
            let found = Voters::choose(args, &config, Some(old))?;
            if found.list != planned.list {
                return Err(format!("the data has the voters {}. List those in --initial-cluster, or add --configured-voters", found.list).into());
            }
            result.extend(found.fork_warning);
        }
        // A large database takes long enough for a member to come back.
        check_stopped(old_members.as_ref())?;
        let record = Record {
            id,
            replaced: report.replaced().to_owned(),
            report: report.after_apply(result).to_stored(),
        };
        swap.commit(&record)?;
        Ok(record)
    };
    let record = prepare().map_err(|error| match swap.pending() {
        Ok(None) => match swap.abandon() {
            Ok(()) => format!("{error}. The member's files are unchanged"),
            Err(left) => format!("{error}. The member's files are unchanged, but {left}"),
        },
        _ => format!("{error}. {BLOCKED}"),
    })?;
    swap.finish(&record)
        .map_err(|error| format!("{error}. {BLOCKED}"))?;
    Lines::from_stored(&record.report).print();
    service::start(args)
}

/// The command of an apply that has not finished.
fn read_command(fs: &DynFs, path: &Path) -> Result<Option<String>, Failure> {
    match fs.read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => Ok(Some(String::from_utf8(read.map_err(unusable(path))?)?)),
    }
}

/// Records the cluster that the empty member in `dir` must join. Its settings alone could create the old one again.
fn follow(
    fs: &DynFs,
    dir: &DataDir,
    (survey, target): (&Survey<'_>, &Target),
    moved_to: Option<String>,
) -> Result<(), StartError> {
    let journal = Journal {
        follows: Some(target.cluster_id),
        moved_to,
        peer_urls: target.peer_urls.clone(),
        uses_lsm: survey.own_engine() == Some(EngineKind::Lsm),
        ..Journal::default()
    };
    journal.write(fs, dir)
}

fn engine(config: &Config, chosen: &Chosen<'_>) -> EngineKind {
    (config.engine.or(chosen.engine())).unwrap_or(EngineKind::Btree)
}

/// Returns the result for the operator, and the old members in the data.
fn build(
    args: &Args,
    config: &Config,
    chosen: &Chosen<'_>,
    voters: &Voters,
    root: &Path,
) -> Result<(Vec<String>, Option<Cluster>), Failure> {
    let identity = Identity::new(&config.name, &voters.list, &config.initial_cluster_token)?;
    let new = NewCluster {
        bump: args.bump_revision.into(),
        engine: engine(config, chosen),
        ..NewCluster::new(
            identity,
            ClusterId::Random(nonce()?.max(1)),
            SystemTime::now(),
        )
    };
    print(&format!("Copying {}", chosen.describe()));
    let style =
        ProgressStyle::with_template("{bytes} of about {total_bytes} {wide_bar} {elapsed}")?;
    let bar = ProgressBar::new(chosen.bytes()).with_style(style);
    let place = MemberPlace::new(root.to_owned(), None);
    let built = chosen.build(&place, &new, &mut |bytes| bar.set_position(bytes));
    bar.finish_and_clear();
    let built = built?;
    let mut lines = vec![format!(
        "Recovered revision {} as cluster {:x}, which continues at revision {}. The database has {}.",
        built.data.position.revision,
        built.cluster_id,
        built.revision,
        HumanBytes(built.bytes)
    )];
    lines.extend(
        built
            .data
            .warnings
            .iter()
            .map(|warning| format!("Warning: {warning}.")),
    );
    lines.extend(report::over_quota(config, built.bytes));
    if built.has_alarm {
        lines.push("Warning: the data has an alarm, which blocks writes until you run `varvectl alarm disarm`.".to_owned());
    }
    Ok((lines, built.data.members))
}
