//! `varve preflight`: checks whether Varve can replace an etcd member or join a cluster, without changing anything.
use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, ValueEnum};

use super::{MISUSE, parse, tell, unit};
use crate::config::{Config, Environment, Parsed, Run};
use peers::Topology;
use report::Report;

mod archive;
mod certificates;
mod configuration;
mod connect;
mod data;
mod joining;
mod members;
mod peers;
mod permissions;
mod releases;
mod report;
mod rollback;
mod settings;

/// Check whether Varve can replace an etcd member
///
/// Checks the configuration, permissions, data directory, certificates and peers. Nothing is modified or locked, so
/// etcd can keep running. Run it as the service's user, with the service's working directory and ETCD_* variables.
///
/// With an empty data directory and --join or --initial-cluster-state existing, checks that a new member can join
/// without harming the cluster. This works before and after 'member add'.
///
/// With --certs-dir, --join or --default-listen-all, also prints the equivalent etcd settings for a rollback.
///
/// Exits with 0 if no errors were found and 1 otherwise.
#[derive(Debug, Parser)]
pub(super) struct Args {
    /// Report format
    #[arg(long, value_enum, default_value = "text", value_name = "FORMAT")]
    output: Format,
    /// Do not connect to the cluster's members
    #[arg(long)]
    offline: bool,
    /// Read the settings of a systemd service. This needs root, so it does not check the permissions of the service's user
    #[arg(long, value_name = "UNIT", num_args = 0..=1, require_equals = true, default_missing_value = "varve",
        conflicts_with = "etcd_flags")]
    service: Option<String>,
    /// For varve-switch: check the settings against this etcd program
    #[arg(long, value_name = "PROGRAM", hide = true, requires = "translate_to")]
    translate_for: Option<PathBuf>,
    /// For varve-switch: write the translated settings to this directory, if etcd needs any
    #[arg(long, value_name = "DIR", hide = true, requires = "translate_for")]
    translate_to: Option<PathBuf>,
    /// The member's etcd flags, or --config-file PATH
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    etcd_flags: Vec<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
}

impl Args {
    /// This command without `--service` and the member's flags.
    fn own_words(&self) -> Vec<String> {
        let output = match self.output {
            Format::Text => "--output=text",
            Format::Json => "--output=json",
        };
        let words = ["preflight", output].into_iter();
        let words = words.chain(self.offline.then_some("--offline"));
        words.map(str::to_owned).collect()
    }
}

pub(super) fn run(args: &[OsString]) -> ExitCode {
    let args: Args = match parse("varve preflight", &own_flags_first(args)) {
        Ok(args) => args,
        Err(status) => return status,
    };
    if let Some(service) = &args.service {
        let error = match unit::with_settings(service, &args.own_words()) {
            Ok(mut command) => command.exec().into(),
            Err(error) => error,
        };
        tell(&mut io::stderr(), &format!("varve preflight: {error}"));
        return ExitCode::FAILURE;
    }
    let mut report = Report::default();
    match Config::parse(&args.etcd_flags, &Environment::of_process()) {
        Ok(Parsed::Run(run)) => check(*run, &args, &mut report),
        Ok(Parsed::Print(_)) => {
            tell(
                &mut io::stderr(),
                "these flags do not start a member; see 'varve preflight --help'",
            );
            return ExitCode::from(MISUSE);
        }
        Err(error) => {
            report
                .section("configuration")
                .error(without_usage(&error.to_string()));
            report.note("the remaining checks need a valid configuration and did not run");
        }
    }
    let text = match args.output {
        Format::Text => report.to_string(),
        Format::Json => report.to_json(),
    };
    if writeln!(io::stdout(), "{text}").is_ok() && report.passed() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Reduces a clap error to its cause and hint. Its usage line would repeat every flag.
fn without_usage(message: &str) -> String {
    let parts: Vec<_> = message
        .trim_start_matches("error: ")
        .split("\n\n")
        .map(str::trim)
        .take_while(|part| !part.starts_with("Usage:") && !part.starts_with("For more information"))
        .collect();
    parts.join("; ")
}

/// Lets this command's flags appear anywhere among etcd's, which follow Go's syntax and not clap's.
fn own_flags_first(args: &[OsString]) -> Vec<OsString> {
    let (mut own, mut etcd) = (Vec::new(), vec!["--".into()]);
    let mut args = args.iter().cloned();
    while let Some(arg) = args.next() {
        match arg.to_str().unwrap_or_default() {
            "--" => etcd.extend(&mut args),
            "--output" | "-output" => {
                own.push(OsString::from("--output"));
                own.extend(args.next());
            }
            "--offline" | "-offline" | "--offline=true" => own.push(OsString::from("--offline")),
            "--offline=false" => {}
            "--help" | "-h" | "--service" => own.push(arg),
            text if ["--output=", "--service=", "--translate-"]
                .iter()
                .any(|it| text.starts_with(it)) =>
            {
                own.push(arg);
            }
            text if text.starts_with("-output=") => own.push(OsString::from(format!("-{text}"))),
            _ => etcd.push(arg),
        }
    }
    [own, etcd].concat()
}

fn check(run: Run, args: &Args, report: &mut Report) {
    let offline = args.offline;
    let Run {
        mut config,
        warnings,
    } = run;
    configuration::check(&config, &warnings, report.section("configuration"));
    permissions::check(&config, report.section("permissions"));
    let is_member = !config.is_proxy();
    let is_joining = is_member && joining::applies(&config);
    let stored = if is_joining {
        report.section("data").note(format!(
            "{} has no data, so this is checked as a new member",
            config.data_dir.display()
        ));
        None
    } else if is_member {
        data::check(&mut config, offline, report.section("data"))
    } else {
        report
            .section("data")
            .note("this process would run as a v2 proxy, which has no member data");
        None
    };
    if is_member {
        let database_bytes = stored.as_ref().map_or(0, |stored| stored.database_bytes);
        archive::check(&config, database_bytes, report.section("archive"));
    }
    let network_checks = async {
        if is_joining
            && !offline
            && let Err(error) = joining::find_members(&mut config).await
        {
            return report.section("join").error(error);
        }
        let members = match &stored {
            Some(stored) => {
                Some(members::determine(&config, stored, offline, report.section("data")).await)
            }
            None => None,
        };
        let topology = Topology::new(&config, members.as_ref());
        certificates::check(&config, &topology, report.section("certificates")).await;
        if is_joining {
            if let Err(error) =
                joining::check(&mut config, &topology, offline, report.section("join")).await
            {
                report.error(error);
            }
        } else if offline {
            report.section("peers").note("not checked (--offline)");
            if config.serve_as_learner {
                report.section("settings").note("not checked (--offline)");
            }
        } else if is_member {
            peers::check(&config, &topology, stored.as_ref(), report.section("peers")).await;
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    if let Err(error) = runtime.map(|runtime| runtime.block_on(network_checks)) {
        report
            .section("peers")
            .error(format!("failed to start the network checks: {error}"));
    }
    // Without --backend, a member uses the engine that it finds.
    config.engine = data::stored_engine(&config).or(config.engine);
    configuration::differences(&config, report.section("differences"));
    report.section("rollback");
    if let (Some(etcd), Some(dir)) = (&args.translate_for, &args.translate_to) {
        let member = rollback::translation::Member {
            config: &config,
            args: &args.etcd_flags,
            stored: stored.as_ref(),
        };
        if let Err(error) = rollback::translation::write(&member, etcd, dir, report) {
            report.error(error);
        }
    } else {
        rollback::report(&config, report);
    }
}
