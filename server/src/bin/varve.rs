//! The `varve` server binary: reads its configuration, starts logging, runs a member. Its first argument may be a
//! command instead (`varve_server::commands`).
//!
//! Exit status: 0 after a clean stop, 1 when the member cannot start or had to stop by itself, 2 when
//! the command line cannot be read.

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::time::Instant;

use tracing::field::Empty;
use varve_server::Config;
use varve_server::StartAdvice as _;
use varve_server::advanced::{
    ConfigError, Environment, FATAL, LogFormat, LogLevel, Parsed, Run, Warning,
};
use varve_settings::hints::{self, guesses, unused};

/// Requests allocate and free many small buffers on several threads; the system allocator pays a lock
/// and fragmentation for that.
#[global_allocator]
static ALLOCATOR: allocator::Observed = allocator::Observed;

/// An allocator that tells `heap` of each block (docs/UNSAFE.md).
#[expect(unsafe_code, reason = "the trait of allocators is unsafe")]
mod allocator {
    use std::alloc::{GlobalAlloc, Layout};

    use mimalloc::MiMalloc;
    use varve_server::advanced::heap;

    /// `MiMalloc`, watched.
    #[derive(Debug)]
    pub(super) struct Observed;

    // SAFETY: blocks are those of MiMalloc, unchanged; `heap` neither panics nor touches them.
    unsafe impl GlobalAlloc for Observed {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            // SAFETY: the caller promises what MiMalloc asks for.
            let block = unsafe { MiMalloc.alloc(layout) };
            heap::allocated(block.addr(), layout.size());
            block
        }

        unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
            // SAFETY: the same.
            let block = unsafe { MiMalloc.alloc_zeroed(layout) };
            heap::allocated(block.addr(), layout.size());
            block
        }

        unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
            heap::freed(block.addr());
            // SAFETY: the same.
            unsafe { MiMalloc.dealloc(block, layout) }
        }

        unsafe fn realloc(&self, block: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
            heap::freed(block.addr());
            // SAFETY: the same.
            let block = unsafe { MiMalloc.realloc(block, layout, bytes) };
            heap::allocated(block.addr(), bytes);
            block
        }
    }
}

/// With one of these, a terminal gets the same log as a file.
const LOG_FLAGS: [&str; 6] = [
    "log-format",
    "log-level",
    "log-outputs",
    "log-output",
    "logger",
    "debug",
];

fn main() -> ExitCode {
    varve_rpc::disable_nss_modules();
    let args: Vec<OsString> = std::env::args_os().skip(1).collect();
    if let Some(status) = varve_server::commands::run(&args) {
        return status;
    }
    let parsed = arguments(args.iter().cloned())
        .and_then(|args| Config::parse(&args, &Environment::of_process()));
    let words: Vec<_> = args.iter().filter_map(|arg| arg.to_str()).collect();
    let typed: Vec<_> = words
        .iter()
        .copied()
        .filter_map(unused::flag_name)
        .collect();
    let is_set = |flag: &str| {
        let variable = format!("ETCD_{}", flag.to_uppercase().replace('-', "_"));
        typed.contains(&flag) || std::env::var_os(variable).is_some_and(|value| !value.is_empty())
    };
    // The configuration does not show these flags if it is invalid, or if a file overrides them.
    let is_plain = hints::are_shown() && !LOG_FLAGS.into_iter().any(is_set);
    match parsed {
        Ok(Parsed::Run(mut run)) => {
            if is_plain && !run.config.has_log_settings {
                (run.config.log_format, run.config.log_level) = (LogFormat::Plain, LogLevel::Warn);
                // A file may have the setting that a flag depends on.
                if !is_set("config-file") {
                    unused::warn(&["varve"], &typed, is_set);
                }
            }
            start(*run)
        }
        Ok(Parsed::Print(text)) => match io::stdout().write_all(as_invoked(text).as_bytes()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(_) => ExitCode::FAILURE,
        },
        Ok(other) => {
            say(&format!("unsupported action: {other:?}"));
            ExitCode::FAILURE
        }
        Err(e) => {
            match guess(&words) {
                Some(hint) => say(hint.trim_end()),
                None => say(&refusal(&e, is_plain)),
            }
            ExitCode::from(e.exit_code())
        }
    }
}

/// Moves Varve's line of `--version` to the end if this program runs as `etcd`, because scripts read the first line.
fn as_invoked(text: String) -> String {
    match text.split_once('\n') {
        Some((own, etcd)) if own.starts_with("varve Version:") && hints::runs_as_etcd() => {
            format!("{etcd}{own}\n")
        }
        _ => text,
    }
}

/// Command-line arguments as text.
fn arguments(args: impl Iterator<Item = OsString>) -> Result<Vec<String>, ConfigError> {
    args.map(|arg| {
        arg.into_string()
            .map_err(|arg| ConfigError::Usage(format!("argument {} is not UTF-8", arg.display())))
    })
    .collect()
}

/// The error for a command line that starts with another program's command.
fn guess(words: &[&str]) -> Option<String> {
    let first = words.first()?;
    let hint = words.get(..2).and_then(|two| guesses::hint(&two.join(" ")));
    let hint = hint.or_else(|| guesses::hint(first))?;
    Some(format!(
        "error: unknown command {first:?} for \"varve\"\n{hint}"
    ))
}

/// What is printed for a refused configuration: plain text where the command line cannot be read, one
/// log line otherwise, as etcd does.
fn refusal(e: &ConfigError, is_plain: bool) -> String {
    let text = e.to_string();
    if e.exit_code() != 2 {
        return fatal(is_plain, "failed to verify flags", &text);
    }
    if text.contains("--help") {
        text
    } else {
        format!("{text}\n\nFor more information, try '--help'.")
    }
}

/// The line for an error at a time when no logger is running.
fn fatal(is_plain: bool, message: &str, error: &str) -> String {
    let format = if is_plain {
        LogFormat::Plain
    } else {
        LogFormat::Json
    };
    varve_server::advanced::fatal_line_as(format, message, error)
        .trim_end()
        .to_owned()
}

fn say(text: &str) {
    // Without a standard error there is nobody to tell; the exit status remains.
    drop(writeln!(io::stderr(), "{text}"));
}

fn start(run: Run) -> ExitCode {
    let Run { config, warnings } = run;
    let is_plain = config.log_format == LogFormat::Plain;
    let guard = match varve_server::advanced::init_logging(&config) {
        Ok(guard) => guard,
        Err(e) => {
            say(&fatal(is_plain, "failed to set up logging", &e.to_string()));
            return ExitCode::FAILURE;
        }
    };
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        etcd_version = config.compat.server_version(),
        name = config.name,
        data_dir = %config.data_dir.display(),
        initial_cluster = %config.initial_cluster,
        "starting a varve server"
    );
    if is_plain {
        tracing::info!(
            on_terminal = Empty,
            "Starting Varve {} as member {}. For the full log, add --log-level=info.",
            env!("CARGO_PKG_VERSION"),
            config.name
        );
    }
    for warning in &warnings {
        match warning {
            Warning::FromFile { ignored, .. } if is_plain && !ignored.is_empty() => {
                tracing::warn!("{warning}");
            }
            _ => warn(warning),
        }
    }
    varve_server::allow_mincore();
    let began = Instant::now();
    let outcome = varve_server::run(config.clone());
    let code = match &outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) if varve_server::advanced::repair_is_scheduled() => {
            tracing::error!(error = %e, "restarting to repair the data directory");
            drop(guard);
            return restart(is_plain);
        }
        Err(e) => {
            let advice = config.advise(e);
            let [advice_code, remedy, remedy_command] = config.remedy(e.next_step());
            tracing::error!(target: FATAL, error = %e, advice, advice_code, remedy, remedy_command, "server exited with an error");
            if varve_server::advanced::restart_may_help(&config, e, began.elapsed()) {
                ExitCode::FAILURE
            } else {
                final_failure()
            }
        }
    };
    drop(guard);
    code
}

/// The exit code for a failure that needs an operator. The systemd unit asks for a separate one, because etcd's is 1.
fn final_failure() -> ExitCode {
    let Some(code) = std::env::var_os("VARVE_NO_RESTART_EXIT_CODE").filter(|code| !code.is_empty())
    else {
        return ExitCode::FAILURE;
    };
    match code.to_string_lossy().parse::<std::num::NonZeroU8>() {
        Ok(code) => code.get().into(),
        Err(_) => {
            tracing::warn!(value = %code.display(), "ignoring VARVE_NO_RESTART_EXIT_CODE: it must be between 1 and 255");
            ExitCode::FAILURE
        }
    }
}

/// Replaces this process with a new one that has the same PID and arguments. Returns only if that fails.
fn restart(is_plain: bool) -> ExitCode {
    let mut args = std::env::args_os();
    let error = match std::env::current_exe() {
        Ok(program) => Command::new(program)
            .arg0(args.next().unwrap_or_default())
            .args(args)
            .exec(),
        Err(error) => error,
    };
    say(&fatal(
        is_plain,
        "failed to restart; start the member again to repair it",
        &error.to_string(),
    ));
    ExitCode::FAILURE
}

fn warn(warning: &Warning) {
    match warning {
        Warning::Ignored(flag) => tracing::warn!(flag, "ignoring obsolete flag, as etcd does"),
        Warning::Missing(flag) => {
            tracing::warn!(
                flag,
                "ignoring a setting that requires --compat-version 3.4 or 3.5"
            );
        }
        Warning::NoObject(name) => {
            tracing::warn!(
                name,
                "ignoring a setting that is specific to etcd's implementation"
            );
        }
        Warning::UnknownVariable(variable) => {
            tracing::warn!(
                environment_variable = variable,
                "unrecognized environment variable"
            );
        }
        Warning::OldName { given, current } => {
            tracing::warn!(
                flag = given,
                use_instead = current,
                "flag name is deprecated"
            );
        }
        Warning::Unwise(what) => tracing::warn!("{what}"),
        Warning::FromFile { path, ignored } => tracing::info!(
            path,
            ignored = ignored.join(","),
            "read the configuration file; other etcd flags and environment variables are ignored"
        ),
        Warning::UnknownKey(key) => {
            tracing::warn!(key, "ignoring unknown configuration file key");
        }
        other => tracing::warn!("{other}"),
    }
}
