//! The `[Service]` section of a unit's files, and the directives in it that `--service` understands.
//!
//! This is an allow-list, because systemd keeps adding ways to give a service other files, variables or networks.
use std::path::Path;

use super::command_line::{PREFIXES, split};

/// `with_settings` and `check_shared` reproduce or check these.
const REPRODUCED: &str = "DynamicUser Environment EnvironmentFile ExecStart PrivateTmp ProtectHome User WorkingDirectory";
/// These change neither the member's settings nor what its paths and addresses refer to. A `*` matches any ending.
const HARMLESS: &str = "Allowed* AmbientCapabilities AppArmorProfile BlockIO* CacheDirectory* CapabilityBoundingSet \
    ConfigurationDirectory* CoredumpFilter CPU* Delegate Device* ExecPaths ExecReload ExecStartPost ExecStop* \
    FailureAction FinalKillSignal Group IgnoreSIGPIPE ImportCredential InaccessiblePaths IO* IPAccounting IPAddress* \
    KeyringMode Kill* Limit* LoadCredential* LockPersonality Log* ManagedOOM* Memory* Nice NoExecPaths NoNewPrivileges \
    NotifyAccess NUMA* OOM* PermissionsStartOnly PIDFile PrivateDevices PrivateIPC PrivateMounts PrivateUsers \
    ProcSubset Protect* ReadOnly* ReadWrite* RemainAfterExit RemoveIPC Restart* Restrict* Runtime* SecureBits \
    SELinuxContext SendSIG* SetCredential* Slice SocketBind* Standard* StartLimit* Startup* StateDirectory* \
    SuccessExitStatus SupplementaryGroups Syslog* SystemCall* Tasks* Timeout* TimerSlackNSec Type UMask Watchdog* X-*";
/// Any other program that runs before the member could mount its volume or write its settings.
const HARMLESS_PROGRAMS: &str = "chgrp chmod chown findmnt mkdir mountpoint sleep test true";

/// The assignments that are in effect, in order.
#[derive(Debug, Default)]
pub(super) struct Directives(Vec<(String, String)>);

impl Directives {
    /// Adds the unit's file, or its next drop-in.
    pub(super) fn read(&mut self, text: &str) {
        let (mut is_service, mut joined) = (false, String::new());
        let lines = text.trim_start_matches('\u{feff}').lines();
        let lines = lines.filter(|line| !line.trim_start().starts_with(['#', ';']));
        for line in lines.chain([""]) {
            joined.push_str(line);
            let backslashes = line.len() - line.trim_end_matches('\\').len();
            if backslashes % 2 == 1 {
                joined.pop();
                joined.push(' ');
                continue;
            }
            if joined.trim_start().starts_with('[') {
                is_service = joined.trim() == "[Service]";
            } else if is_service && let Some((name, value)) = joined.split_once('=') {
                self.assign(name.trim(), value.trim());
            }
            joined.clear();
        }
    }

    fn assign(&mut self, name: &str, value: &str) {
        let is_off = !name.starts_with("Exec") && matches!(value, "no" | "false" | "off" | "0");
        if value.is_empty() || is_off {
            self.0.retain(|(given, _)| given != name);
        } else {
            self.0.push((name.to_owned(), value.to_owned()));
        }
    }

    /// The unit's only command. The error names what the unit has instead, or besides.
    pub(super) fn command(&self) -> Result<&str, String> {
        if let Some((name, value)) = self.0.iter().find(|it| !is_understood(&it.0, &it.1)) {
            let program = program(value).filter(|_| name.starts_with("Exec"));
            return Err(format!("{name}={}", program.unwrap_or_default()));
        }
        let mut commands = self.0.iter().filter(|(name, _)| name == "ExecStart");
        match (commands.next(), commands.next()) {
            (Some((_, line)), None) => Ok(line),
            _ => Err("no single ExecStart=".to_owned()),
        }
    }
}

fn program(line: &str) -> Option<String> {
    split(line.trim_start_matches(PREFIXES))?.into_iter().next()
}

fn is_understood(name: &str, value: &str) -> bool {
    match name {
        "ExecCondition" | "ExecStartPre" => {
            let is_harmless = |program: String| {
                (HARMLESS_PROGRAMS.split(' ')).any(|known| Path::new(&program).ends_with(known))
            };
            !value.split_whitespace().any(|word| word == ";")
                && program(value).is_some_and(is_harmless)
        }
        // `StateDirectory=a:b` creates a link at the start.
        _ if name.ends_with("Directory") && name != "WorkingDirectory" && value.contains(':') => {
            false
        }
        _ => {
            let mut patterns = REPRODUCED.split(' ').chain(HARMLESS.split(' '));
            patterns.any(|pattern| match pattern.strip_suffix('*') {
                Some(prefix) => name.starts_with(prefix),
                None => name == pattern,
            })
        }
    }
}
