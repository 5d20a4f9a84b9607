//! The shell command that runs `varve recover` with this process's settings.
use std::path::Path;

use varve_settings::{Environment, Warning, sources};
use varve_syntax::shell;

/// How the member was started. It can contain credentials.
#[derive(Clone, Default)]
pub(super) struct Invocation {
    args: Vec<String>,
    variables: Vec<(String, String)>,
    /// Whether the system's systemd started this process itself.
    is_main_process: bool,
    warnings: Vec<Warning>,
}

/// Whether `warnings` show that a configuration file has replaced the typed `flag`.
pub(crate) fn is_ignored(flag: &str, warnings: &[Warning]) -> bool {
    let flag = format!("--{flag}");
    (warnings.iter())
        .any(|it| matches!(it, Warning::FromFile { ignored, .. } if ignored.contains(&flag)))
}

impl Invocation {
    pub(super) fn new(args: &[String], environment: &Environment, warnings: &[Warning]) -> Self {
        let all = || environment.variables.iter();
        let get = |wanted| all().find(|(name, _)| name == wanted).map(|(_, it)| it);
        // A service's descendants inherit both variables. systemd sets the second one since version 248.
        let is_main_process = get("INVOCATION_ID").is_some()
            && get("SYSTEMD_EXEC_PID").is_none_or(|pid| pid.parse() == Ok(std::process::id()))
            && std::os::unix::process::parent_id() == 1;
        let variables = all().filter(|(name, _)| name.starts_with("ETCD_"));
        Self {
            args: args.to_vec(),
            variables: variables.cloned().collect(),
            is_main_process,
            warnings: warnings.to_vec(),
        }
    }

    pub(super) fn recover_command(&self, name: &str) -> String {
        let cgroups = (self.is_main_process)
            .then(|| std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default());
        // A transient unit is gone once it has stopped.
        let unit = (cgroups.as_deref().and_then(service))
            .filter(|unit| !Path::new(&format!("/run/systemd/transient/{unit}.service")).exists());
        match unit {
            Some("varve") => "sudo varve recover --service".to_owned(),
            Some(unit) => format!(
                "sudo varve recover --service={}",
                shell::word(unit.as_bytes())
            ),
            None => self.with_settings(name, std::env::current_dir().ok().as_deref()),
        }
    }

    /// The directory and the variables stay in the shell, because the command that applies the plan needs them too. As
    /// flags, the variables would be rejected in a shell that already has them, such as a container's.
    fn with_settings(&self, name: &str, dir: Option<&Path>) -> String {
        let mut settings = sources::repeatable(&self.args, &self.variables);
        // The command rejects a flag that the configuration file overrides.
        (settings.flags).retain(|(flag, _)| !is_ignored(flag, &self.warnings));
        // Without any setting, the command would ask for --service on a host that has the unit.
        if settings.flags.is_empty() && settings.variables.is_empty() {
            settings.flags.push(("name".to_owned(), name.to_owned()));
        }
        let join = |pairs: &[(String, String)], prefix: &str| {
            let words = pairs
                .iter()
                .map(|(name, value)| format!(" {prefix}{name}={}", shell::word(value.as_bytes())));
            words.collect::<Vec<_>>().concat()
        };
        let mut steps = Vec::from_iter(dir.map(|dir| format!("cd {}", shell::path(dir))));
        if !settings.variables.is_empty() {
            steps.push(format!("export{}", join(&settings.variables, "")));
        }
        steps.push(format!("varve recover{}", join(&settings.flags, "--")));
        steps.join(" && ")
    }
}

/// The name of the service in the contents of `/proc/self/cgroup`.
fn service(cgroups: &str) -> Option<&str> {
    cgroups.lines().find_map(|line| {
        let (_, path) = line
            .split_once("::")
            .or_else(|| line.split_once(":name=systemd:"))?;
        path.rsplit('/').next()?.strip_suffix(".service")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(args: &str, variables: &[(&str, &str)]) -> String {
        let args: Vec<_> = args.split_whitespace().map(str::to_owned).collect();
        let variables = variables
            .iter()
            .map(|&(name, value)| (name.into(), value.into()));
        let environment = Environment {
            variables: variables.collect(),
            default_host: None,
        };
        Invocation::new(&args, &environment, &[]).with_settings("default", Some(Path::new("/a b")))
    }

    #[test]
    fn the_command_has_the_settings_but_no_secrets() {
        assert_eq!(
            command("", &[]),
            "cd '/a b' && varve recover --name=default"
        );
        let variables = [
            ("ETCD_DATA_DIR", "$d"),
            ("ETCD_FORCE_NEW_CLUSTER", "true"),
            ("ETCD_DISCOVERY_USER", "root:secret"),
            ("ETCD_ROOT_PASSWORD", "secret"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        assert_eq!(
            command(
                "-name a --force-new-cluster --bump-revision=0 --auto-rejoin --discovery-password secret",
                &variables
            ),
            "cd '/a b' && export ETCD_DATA_DIR='$d' && varve recover --name=a --auto-rejoin=true"
        );
        assert!(!command("--discovery-proxy http://root:secret@proxy", &[]).contains("secret"));
    }

    #[test]
    fn the_command_omits_the_flags_that_the_configuration_file_overrides() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a.yml");
        std::fs::write(&file, "name: a\n").unwrap();
        let file = format!("--config-file={}", file.display());
        let args = [&file, "--name=b", "--data-dir=b", "--auto-rejoin=true"].map(str::to_owned);
        let parsed = crate::config::Config::parse(&args, &Environment::default());
        let Ok(crate::config::Parsed::Run(run)) = parsed else {
            panic!("{parsed:?}");
        };
        assert_eq!(
            run.config.origin.invocation.with_settings("a", None),
            format!("varve recover {file} --auto-rejoin=true")
        );
    }

    #[test]
    fn only_a_service_has_a_unit() {
        for (cgroups, unit) in [
            ("0::/system.slice/varve.service\n", Some("varve")),
            (
                "2:cpu:/\n1:name=systemd:/system.slice/system-etcd.slice/etcd@a.service\n",
                Some("etcd@a"),
            ),
            ("0::/system.slice/docker-1.scope\n", None),
            ("0::/\n", None),
        ] {
            assert_eq!(service(cgroups), unit);
        }
    }
}
