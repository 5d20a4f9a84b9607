//! What a member keeps out of its archive: plain text where a key is required, and credentials.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use varve_machine::auth::{credentials, password};
use varve_proto::etcdserverpb::auth_client::AuthClient;
use varve_proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGrantRoleRequest,
    AuthenticateRequest, InternalRaftRequest,
};

use super::recovery::{json, put_verified, url_of, utl};
use super::*;

/// Whether a file in one of the archive's timelines contains `text`.
fn contains(archive: &Path, text: &str) -> bool {
    let timelines = archive.read_dir().unwrap();
    let mut files = timelines.flat_map(|timeline| timeline.unwrap().path().read_dir().unwrap());
    files.any(|file| {
        let bytes = std::fs::read(file.unwrap().path()).unwrap();
        String::from_utf8_lossy(&bytes).contains(text)
    })
}

/// Waits until the member has paused, and checks that `doctor` fails with `finding`.
pub(crate) fn expect_pause(server: &Server, reason: &str, finding: &str) {
    let line = format!("varve_archive_paused{{reason=\"{reason}\"}} 1");
    wait_for("the pause", || {
        let is_logged = server.output().contains("archiving is paused");
        (is_logged && server.get("/metrics")?.contains(&line)).then_some(())
    });
    let doctor = Command::new(varve_testkit::program("varvectl"))
        .args(["--endpoints", &server.url(), "doctor"])
        .output()
        .unwrap();
    let report = String::from_utf8(doctor.stdout).unwrap();
    assert!(
        !doctor.status.success() && report.contains(finding),
        "{report}"
    );
}

#[test]
fn a_restart_with_another_key_or_none_pauses_the_archive() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let url = url_of(&archive);
    let [right, wrong] = ["right", "wrong"].map(|name| {
        let path = dir.path().join(name).display().to_string();
        utl(&[], &["archive", "keygen", &path]).unwrap();
        format!("--archive-key-file={path}")
    });
    let member = archived(dir.path(), &url, &[]);
    let start = |flag: Option<&String>| {
        let mut member = member.clone();
        member.flags.extend(flag.cloned());
        member.start()
    };
    let server = start(Some(&right));
    put_verified(&server, "k");
    server.stop();
    let preflight = |flag: Option<&String>| {
        let output = Command::new(env!("CARGO_BIN_EXE_varve"))
            .args(["preflight", "--offline", "--archive", &url])
            .args(flag)
            .current_dir(dir.path())
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    assert!(preflight(Some(&right)).contains("no encrypted data in"));
    for flag in [None, Some(&wrong)] {
        let report = preflight(flag);
        let is_error =
            |line: &str| line.starts_with("error") && line.contains("would pause archiving");
        assert!(report.lines().any(is_error), "{report}");
        let server = start(flag);
        block_on(async { Client::connect(&server).await.put("k", "classified").await });
        expect_pause(&server, "encryption", "lacks the archive's key");
        server.stop();
        assert_eq!(archive.path().read_dir().unwrap().count(), 1);
    }
    let server = start(Some(&right));
    put_verified(&server, "k");
    server.stop();
    assert!(!contains(archive.path(), "classified"));
    utl(
        &[],
        &["archive", "verify", "--full", "--from", &url, &right],
    )
    .unwrap();
}

#[test]
fn preflight_fails_if_the_archive_would_pause_for_space() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let url = url_of(&archive);
    let member = archived(
        dir.path(),
        &url,
        &["ETCD_QUOTA_BACKEND_BYTES=16777216".to_owned()],
    );
    let server = member.start();
    put_verified(&server, "k");
    server.stop();
    for (quota, level, text) in [
        ("16MiB", "ok", "room for the next base"),
        ("1000TiB", "error", "a lower --quota-backend-bytes"),
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_varve"))
            .args(["preflight", "--offline", "--archive", &url])
            .args(["--quota-backend-bytes", quota, "--data-dir"])
            .arg(&member.data_dir)
            .output()
            .unwrap();
        let report = String::from_utf8(output.stdout).unwrap();
        let is_expected = |line: &str| line.starts_with(level) && line.contains(text);
        assert!(report.lines().any(is_expected), "{report}");
        assert_eq!(output.status.success(), level == "ok", "{report}");
    }
}

fn log_in(server: &Server, password: &str) -> Option<String> {
    block_on(async {
        let mut client = AuthClient::connect(server.url()).await.unwrap();
        let request = AuthenticateRequest {
            name: "root".to_owned(),
            password: password.to_owned(),
        };
        Some(client.authenticate(request).await.ok()?.into_inner().token)
    })
}

#[test]
fn credentials_stay_out_of_the_archive_and_passwords_survive_a_restore() {
    require_varve();
    let (dir, archive) = (scratch(), scratch());
    let url = url_of(&archive);
    let mut member = archived(dir.path(), &url, &[]);
    let flags = [
        "--compat-version=3.4",
        "--bcrypt-cost=4",
        "--log-level=debug",
    ];
    member.flags.extend(flags.map(str::to_owned));
    let server = member.start();
    put_verified(&server, "k");
    block_on(async {
        let mut client = AuthClient::connect(server.url()).await.unwrap();
        let add = AuthUserAddRequest {
            name: "root".to_owned(),
            password: "first-secret".to_owned(),
            ..AuthUserAddRequest::default()
        };
        client.user_add(add).await.unwrap();
        let change = AuthUserChangePasswordRequest {
            name: "root".to_owned(),
            password: "second-secret".to_owned(),
            ..AuthUserChangePasswordRequest::default()
        };
        client.user_change_password(change).await.unwrap();
        let grant = AuthUserGrantRoleRequest {
            user: "root".to_owned(),
            role: "root".to_owned(),
        };
        client.user_grant_role(grant).await.unwrap();
        client.auth_enable(AuthEnableRequest {}).await.unwrap();
    });
    // After the kill, the next timeline reads the rest from the WAL. Each timeline ends with a login.
    let first = log_in(&server, "second-secret").unwrap();
    server.kill();
    let server = member.start();
    let second = log_in(&server, "second-secret").unwrap();
    wait_for("a verified point", || {
        (metric(&server, "varve_archive_restorable_revision") > 0).then_some(())
    });
    let log = server.output();
    server.stop();
    for secret in ["first-secret", "second-secret", &first[..16], &second[..16]] {
        assert!(
            !contains(archive.path(), secret) && !log.contains(secret),
            "{secret}"
        );
    }
    let listed = json(&[], &["archive", "list", "--from", &url]);
    assert_eq!(listed["histories"].as_array().unwrap().len(), 1, "{listed}");

    // Without the second base, the passwords have to come from the entries.
    let timelines = archive.path().read_dir().unwrap();
    let files = timelines.flat_map(|timeline| timeline.unwrap().path().read_dir().unwrap());
    let mut bases: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    bases.retain(|path| path.extension().is_some_and(|extension| extension == "db"));
    bases.sort_by_key(|path| path.file_name().map(ToOwned::to_owned));
    for base in &bases[1..] {
        std::fs::remove_file(base).unwrap();
    }
    std::fs::remove_dir_all(&member.data_dir).unwrap();
    let server = member.start();
    assert!(log_in(&server, "second-secret").is_some());
    assert!(log_in(&server, "first-secret").is_none());
}

#[test]
fn a_password_that_etcd_3_4_logged_becomes_its_hash() {
    let redact = |typed: &str| {
        let request = InternalRaftRequest {
            auth_user_add: Some(AuthUserAddRequest {
                name: "u".to_owned(),
                password: typed.to_owned(),
                ..AuthUserAddRequest::default()
            }),
            ..InternalRaftRequest::default()
        };
        let redacted = credentials::remove(&request.encode_to_vec(), 4).unwrap()?;
        assert_eq!(credentials::remove(&redacted, 4), Ok(None));
        InternalRaftRequest::decode(&*redacted)
            .unwrap()
            .auth_user_add
    };
    let add = redact("secret").unwrap();
    assert_eq!((&*add.name, &*add.password), ("u", ""));
    assert!(password::matches(
        "secret",
        &STANDARD.decode(add.hashed_password).unwrap()
    ));
    // The member has rejected this one, and so must a replay.
    let add = redact(&"x".repeat(73)).unwrap();
    assert!(add.password.is_empty() && password::decode_hash(&add.hashed_password).is_none());
    assert_eq!(redact(""), None);
    // The password's length exceeds the request.
    let malformed = credentials::remove(b"\xe2\x44\x08\x12\x09secret", 4);
    assert_eq!(malformed, Ok(Some(b"\xe2\x44\x01\x0a".to_vec())));
}
