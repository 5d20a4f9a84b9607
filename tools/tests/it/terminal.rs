//! What the programs print on a terminal, and that a file gets none of it.
use std::process::Command;

use tempfile::TempDir;
use varve_testkit::{
    CLIENT_PORT, ClusterPermit, PEER_PORT, Process, TIMEOUT, loopback_address, program,
};

use crate::against_etcd::Etcd;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Output {
    Terminal,
    File,
}

/// Runs shell lines in a scratch directory, with the programs in `PATH`.
struct Shell {
    dir: TempDir,
    endpoint: String,
}

impl Shell {
    /// Nothing listens on its endpoint.
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let endpoint = format!("unix://{}/missing", dir.path().display());
        Self { dir, endpoint }
    }

    fn of(server: &Etcd) -> Self {
        Self {
            endpoint: server.endpoint(),
            ..Self::new()
        }
    }

    fn spawn(&self, output: Output, line: &str) -> Process {
        let (name, args): (_, &[_]) = match output {
            Output::File => ("sh", &["-c", line]),
            Output::Terminal if cfg!(target_os = "linux") => {
                ("script", &["-qefc", line, "/dev/null"])
            }
            Output::Terminal => ("script", &["-qF", "/dev/null", "sh", "-c", line]),
        };
        let programs = program("varve").parent().unwrap().display().to_string();
        let mut command = Command::new(name);
        command
            .args(args)
            .env("PATH", programs + ":" + &std::env::var("PATH").unwrap())
            .envs([("SHELL", "/bin/sh"), ("NO_COLOR", "1")])
            .env("ETCDCTL_ENDPOINTS", &self.endpoint)
            .envs(
                ["ETCDCTL_DIAL_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"]
                    .map(|name| (name, format!("{TIMEOUT:?}"))),
            )
            .current_dir(&self.dir);
        Process::spawn(&mut command, self.dir.path().join("output")).unwrap()
    }

    /// The exit code, and both output streams.
    fn run(&self, output: Output, line: &str) -> (i32, String) {
        let mut process = self.spawn(output, line);
        let code = process.wait(TIMEOUT).unwrap().code().unwrap();
        (code, process.output().replace("\r\n", "\n"))
    }

    #[track_caller]
    fn check(&self, line: &str, code: i32, text: &str) {
        let found = self.run(Output::File, line);
        assert!(
            found.0 == code && found.1.contains(text),
            "{line}: {found:?}"
        );
    }

    /// Checks that only a terminal gets `hint`, and that the exit code is the same.
    #[track_caller]
    fn check_hint(&self, line: &str, code: i32, hint: &str) {
        for output in [Output::Terminal, Output::File] {
            let (found, text) = self.run(output, line);
            let expected = (code, output == Output::Terminal);
            assert_eq!((found, text.contains(hint)), expected, "{line}: {text}");
        }
    }

    /// Returns a server's output until it has printed `last`, and stops it.
    fn serve(&self, output: Output, line: &str, last: &str) -> String {
        let mut process = self.spawn(output, &format!("echo $$ > pid; exec env {line}"));
        let printed = process.wait_for_output(TIMEOUT, last);
        let text = process.output().replace("\r\n", "\n");
        assert!(printed.is_ok(), "{line}: {text}");
        assert_eq!(self.run(Output::File, "kill $(cat pid)").0, 0);
        assert!(process.wait(TIMEOUT).unwrap().success());
        text
    }
}

/// A member's client URL, and its settings.
fn member() -> (String, [(&'static str, String); 4]) {
    let ip = loopback_address();
    let [client, peer] = [CLIENT_PORT, PEER_PORT].map(|port| format!("http://{ip}:{port}"));
    let settings = [
        ("listen-client-urls", client.clone()),
        ("advertise-client-urls", client.clone()),
        ("listen-peer-urls", peer.clone()),
        ("initial-advertise-peer-urls", peer),
    ];
    (client, settings)
}

#[test]
#[ignore = "needs the program script"]
fn the_server_prints_a_summary_unless_logging_is_configured() {
    let (_permit, shell) = (ClusterPermit::acquire(), Shell::new());
    let (url, settings) = member();
    let flags = settings
        .each_ref()
        .map(|(name, url)| format!(" --{name}={url}"));
    let varve = format!("varve{}", flags.concat());
    let keys = settings
        .map(|(name, url)| format!("{name}: {url}\n"))
        .concat();
    let dir = shell.dir.path().canonicalize().unwrap();
    std::fs::write(dir.join("plain.yml"), &keys).unwrap();
    std::fs::write(dir.join("json.yml"), keys + "log-level: info\n").unwrap();

    let text = shell.serve(
        Output::Terminal,
        &format!("{varve} --join-key-file=k"),
        "/console",
    );
    for line in [
        "Warning: ignoring --join-key-file: varve does not use it without --join\n".to_owned(),
        // etcd's test framework waits for this.
        "ready to serve client requests".to_owned(),
        format!("  Endpoint        {url}\n"),
        format!("  Data directory  {}/default.etcd\n", dir.display()),
        format!("  Console         {url}/console"),
    ] {
        assert!(text.contains(&line), "{text}");
    }
    assert!(!text.contains('{'), "{text}");
    let line = format!("{varve} --console=false");
    shell.serve(Output::Terminal, &line, "run 'varvectl console'");
    let line = "varve --config-file plain.yml --name other";
    let text = shell.serve(Output::Terminal, line, "/console");
    assert!(
        text.contains("warning: read the configuration file plain.yml; ignoring --name"),
        "{text}"
    );

    std::os::unix::fs::symlink(program("varve"), dir.join("etcd")).unwrap();
    for (output, line) in [
        (Output::Terminal, format!("./etcd{}", flags.concat())),
        (Output::File, format!("{varve} --join-key-file=k")),
        (Output::Terminal, format!("{varve} --log-format json")),
        (Output::Terminal, format!("{varve} -log-outputs=stderr")),
        (Output::Terminal, format!("ETCD_LOG_LEVEL=info {varve}")),
        (Output::Terminal, "varve --config-file json.yml".to_owned()),
    ] {
        let text = shell.serve(output, &line, "serving client traffic");
        let is_json = text.lines().all(|line| line.starts_with('{'));
        assert!(is_json && !text.contains("on-terminal"), "{line}: {text}");
    }

    // A file that is not a database stops the start, with advice.
    shell.check(
        "echo x > default.etcd/member/snap/db; rm -r default.etcd/member/wal",
        0,
        "",
    );
    shell.check_hint(&varve, 1, "\n  advice: ");
}

#[test]
#[ignore = "needs the program script"]
fn the_servers_usage_and_errors_are_readable() {
    let shell = Shell::new();
    shell.check_hint("varve -h", 0, "Run 'varve --help' for all flags");
    let (_, help) = shell.run(Output::Terminal, "varve --help");
    assert_eq!(help, shell.run(Output::File, "varve -h").1);
    assert!(help.contains("--initial-cluster-token"));

    let line = r#"varve --config-file "$(printf 'a\033[2J')""#;
    let error =
        "error: failed to verify flags: failed to read the configuration file a\\u{1b}[2J: ";
    shell.check_hint(line, 1, error);
    let (_, text) = shell.run(Output::Terminal, &format!("{line} --log-format=json"));
    assert!(text.starts_with(r#"{"level":"fatal""#), "{text}");
}

#[test]
#[ignore = "needs the program script"]
fn a_wrong_guess_names_the_right_command() {
    let shell = Shell::new();
    for (line, code, command) in [
        ("varvectl backup", 1, "varvectl snapshot save FILE"),
        ("varvectl status", 1, "varvectl endpoint status"),
        ("varvectl restore a.db", 1, "varveutl restore FILE"),
        ("varvectl certs create", 1, "varveutl certs create DIR"),
        ("varvectl verify", 1, "varveutl verify FILE"),
        ("varvectl salvage", 1, "varveutl salvage --help"),
        ("varvectl undelete /app/key", 1, "varvectl undo KEY"),
        ("varvectl undelete a.jsonl", 1, "varvectl import FILE"),
        ("varvectl recover", 1, "varve recover --help"),
        ("varveutl recover", 1, "varve recover --help"),
        ("varveutl put a b", 1, "varvectl put KEY VALUE"),
        (
            "varveutl snapshot save a.db",
            1,
            "varvectl snapshot save FILE",
        ),
        ("varveutl defrag", 1, "varvectl defrag --cluster"),
        ("varveutl defrag --cluster", 1, "varvectl defrag --cluster"),
        ("varve get a", 1, "varvectl get KEY"),
        ("varve doctor", 1, "varvectl doctor"),
        ("varve snapshot restore a.db", 1, "varveutl restore FILE"),
        ("etcd-dump-db restore", 2, "varveutl restore FILE"),
        ("varve-bench doctor", 2, "varvectl doctor"),
    ] {
        shell.check_hint(line, code, &format!("\n  {command}"));
    }
    let server = Etcd::varve();
    let line = format!(
        "varveutl defrag --timeout 1ms --data-dir {}",
        server.data_dir().display()
    );
    shell.check_hint(&line, 1, "\n  varvectl defrag --cluster");
}

#[test]
#[ignore = "needs the program script"]
fn an_outage_suggests_doctor_for_the_same_cluster() {
    let shell = Shell::new();
    std::fs::write(shell.dir.path().join("empty"), "\n\n\n").unwrap();
    let endpoint = &shell.endpoint;
    let hint =
        format!("To find the cause, run: varvectl doctor --endpoints {endpoint} --user root\n");
    for (command, code) in [
        ("get a", 1),
        ("member list", 1),
        ("endpoint status", 1),
        ("endpoint health", 1),
        ("defrag", 1),
        ("history a", 1),
        ("txn < empty", 2),
    ] {
        let line = format!(
            "ETCDCTL_ENDPOINTS= ETCDCTL_DIAL_TIMEOUT= ETCDCTL_COMMAND_TIMEOUT= varvectl --endpoints {endpoint} \
             --user root:secret --dial-timeout 50ms --command-timeout 50ms {command}"
        );
        shell.check_hint(&line, code, &hint);
    }
    let (_, text) = shell.run(Output::Terminal, "varvectl get");
    assert!(!text.contains("doctor"), "{text}");
}

#[test]
#[ignore = "needs the program script"]
fn ignored_arguments_get_a_warning() {
    let server = Etcd::varve();
    let shell = Shell::of(&server);
    shell.check("varvectl role add r && varvectl snapshot save s", 0, "");
    let surplus = "unexpected argument \"c\"";
    for (line, ignored) in [
        ("varvectl put a b c", surplus),
        ("varvectl get a b c", surplus),
        ("varvectl role grant-permission r read a b c", surplus),
        (r"printf '\nput a b c\n\n\n' | varvectl txn", surplus),
        (
            "varvectl get a --password x",
            "--password: varvectl get does not use it without --user",
        ),
        ("varvectl defrag --timeout 1m", "--timeout"),
        ("varvectl snapshot save s -w json", "--write-out"),
        ("varvectl snapshot status s --user a:b", "--user"),
        (
            "varveutl verify s -w json",
            "--write-out: varveutl verify does not use it\n",
        ),
        ("etcd-dump-db check s --wal-dir w", "--wal-dir"),
    ] {
        shell.check_hint(line, 0, &format!("Warning: ignoring {ignored}"));
    }
    // The watch ends at the first event, because its command does not exist.
    shell.check_hint(
        "varvectl watch a b c --rev 1 -- ./missing",
        1,
        "argument \"b\"",
    );
    // Variables apply to many commands, and a switch that is off has no effect on other flags.
    for line in [
        "ETCDCTL_WRITE_OUT=json varvectl defrag",
        "ETCDCTL_USER=root varvectl get a --password x",
        "varvectl user add u --no-password=false --new-user-password x",
    ] {
        let (_, text) = shell.run(Output::Terminal, line);
        assert!(!text.contains("Warning"), "{line}: {text}");
    }
}

#[test]
#[ignore = "needs the program script"]
fn etcds_names_get_no_hints() {
    let shell = Shell::new();
    for (own, name, args) in [
        ("varve", "etcd", "-h"),
        ("varvectl", "etcdctl", "backup"),
        ("varveutl", "etcdutl", "put a b"),
    ] {
        std::os::unix::fs::symlink(program(own), shell.dir.path().join(name)).unwrap();
        let line = format!("./{name} {args}");
        assert_eq!(
            shell.run(Output::Terminal, &line),
            shell.run(Output::File, &line)
        );
    }
}

#[test]
#[ignore = "needs the program script from util-linux"]
fn a_password_can_be_typed_before_its_prompt() {
    let server = Etcd::varve();
    let shell = Shell::of(&server);
    // `read` returns once the terminal has the input.
    let line =
        r"printf 'go\nsecret\nsecret\n' | script -qec 'read go; varvectl user add root' /dev/null";
    shell.check(line, 0, "User root created");
    shell.check(
        "varvectl auth enable && varvectl --user root:secret put a b",
        0,
        "OK",
    );
}

#[test]
fn every_program_accepts_version_and_help() {
    let shell = Shell::new();
    for program in [
        "varve",
        "varvectl",
        "varveutl",
        "varve-bench",
        "etcd-dump-wal",
        "etcd-dump-snap",
        "etcd-dump-db",
    ] {
        shell.check(
            &format!("{program} --version"),
            0,
            env!("CARGO_PKG_VERSION"),
        );
        shell.check(&format!("{program} help"), 0, &format!("Usage: {program} "));
    }
    shell.check("varve help convert", 0, "Usage: varve convert ");
    shell.check("varve help gateway start", 0, "--retry-delay");
}

#[test]
fn a_path_named_help_is_still_a_path() {
    let (server, shell) = (Etcd::varve(), Shell::new());
    std::os::unix::fs::symlink(server.data_dir(), shell.dir.path().join("help")).unwrap();
    shell.check("etcd-dump-wal help", 0, "WAL entries");
    let (code, text) = shell.run(Output::File, "etcd-dump-snap help");
    assert!(code == 0 && !text.contains("Usage"), "{text}");
}

#[test]
fn restore_and_verify_accept_a_snapshot_file() {
    let server = Etcd::varve();
    let shell = Shell::of(&server);
    shell.check(
        "varvectl put a hunter2 && varvectl snapshot save s.db",
        0,
        "",
    );
    let path = |name| shell.dir.path().join(name);
    let mut bytes = std::fs::read(path("s.db")).unwrap();
    std::fs::write(path("s.zst"), zstd::encode_all(&*bytes, 1).unwrap()).unwrap();
    let value = bytes.windows(7).position(|it| it == b"hunter2").unwrap();
    bytes[value] ^= 1;
    std::fs::write(path("bad.db"), bytes).unwrap();

    for (line, code, text) in [
        ("varveutl verify s.db", 0, "digest good"),
        ("varveutl verify s.zst", 0, "digest good"),
        ("varveutl verify bad.db", 1, "bad.db is corrupt"),
        ("varveutl verify missing.db", 1, "missing.db"),
        ("varveutl verify typo --wal-dir w", 1, "typo"),
        (
            "varveutl verify s.db --wal-dir w",
            128,
            "requires a data directory",
        ),
        (
            "varveutl restore s.db && etcd-dump-db get default.etcd a",
            0,
            "hunter2",
        ),
        (
            "varveutl --data-dir d restore s.zst && varveutl verify d",
            0,
            "OK: ",
        ),
        (
            "rm -r default.etcd && varveutl restore s.db",
            0,
            "--bump-revision), and start it with: varve --data-dir default.etcd\n",
        ),
        ("varveutl restore bad.db --data-dir e", 1, "sha256"),
        // Each of these asks for more than the snapshot holds.
        (
            "varveutl restore s.db --data-dir e --to-revision 9",
            1,
            "--snapshot <FILE>",
        ),
        (
            "varveutl restore s.db d --data-dir e",
            1,
            "--snapshot <FILE>",
        ),
        (
            "varveutl restore d --data-dir e --skip-hash-check",
            1,
            "--snapshot <FILE>",
        ),
    ] {
        shell.check(line, code, text);
    }
    assert!(!path("e").join("member").exists());
}
