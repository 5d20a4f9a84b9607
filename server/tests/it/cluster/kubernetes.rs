//! A real Kubernetes API server that is stored in Varve.
use std::process::Command;

use serde_json::{Value, json};
use varve_testkit::{Process, TIMEOUT, loopback_address, required_path};

use super::group::{Group, varve, wait_for};
use crate::client::{Client, block_on};

pub(super) struct ApiServer {
    process: Process,
    flags: Vec<String>,
}

impl ApiServer {
    pub(super) fn start(group: &Group, seat: usize, extra: &[&str]) -> Self {
        let (dir, address) = (group.dir.path(), loopback_address());
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        std::fs::write(
            dir.join("accounts.key"),
            [key.serialize_pem(), key.public_key_pem()].concat(),
        )
        .unwrap();
        std::fs::write(
            dir.join("tokens.csv"),
            "secret,admin,admin,system:masters\n",
        )
        .unwrap();
        let flags = format!(
            "--etcd-servers={} --bind-address={address} --advertise-address={address} --endpoint-reconciler-type=none \
             --cert-dir=certificates --service-cluster-ip-range=10.96.0.0/16 --token-auth-file=tokens.csv \
             --service-account-issuer=https://localhost --service-account-key-file=accounts.key \
             --service-account-signing-key-file=accounts.key",
            group.seats[seat].client_url()
        );
        let mut command = Command::new(required_path("VARVE_KUBERNETES_APISERVER"));
        command.current_dir(dir).args(flags.split(' ')).args(extra);
        Self {
            process: Process::spawn(&mut command, dir.join("apiserver.log")).unwrap(),
            flags: vec![
                format!("--server=https://{address}:6443"),
                format!("--cache-dir={}", dir.join("cache").display()),
            ],
        }
    }

    fn kubectl(&self, line: &str) -> Command {
        let mut command = Command::new(required_path("VARVE_KUBERNETES").join("kubectl"));
        command.args([
            "--kubeconfig=/dev/null",
            "--token=secret",
            "--insecure-skip-tls-verify",
        ]);
        command.args(&self.flags).args(line.split(' '));
        command
    }

    /// Runs kubectl until it succeeds and prints `text`.
    #[track_caller]
    pub(super) fn await_output(&mut self, line: &str, text: &str) {
        let mut command = self.kubectl(line);
        command.arg(format!("--request-timeout={}s", TIMEOUT.as_secs()));
        let prints = |_: &Process| {
            let output = command.output().unwrap();
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains(text)
        };
        self.process.wait_until(TIMEOUT * 2, prints).unwrap();
    }

    /// Lists objects in the namespace `test`, or returns kubectl's error message.
    fn list(&self, query: &str) -> Result<Value, String> {
        let line = format!("get --raw /api/v1/namespaces/test/{query}");
        let output = self.kubectl(&line).output().unwrap();
        if output.status.success() {
            Ok(serde_json::from_slice(&output.stdout).unwrap())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }
}

/// An object whose list needs a `RangeStream` chunk for every five of them.
struct Object {
    name: String,
    value: String,
    revision: i64,
}

/// Stores twelve objects as JSON, which the API server reads as well as protobuf.
fn store_objects(group: &Group, resource: &str, kind: &str) -> Vec<Object> {
    block_on(async {
        let mut client = Client::connect_to(group.seats[0].client_url()).await;
        let mut objects = Vec::new();
        for number in 0..12 {
            // The value of a secret must be valid base64.
            let (name, value) = (
                format!("{number:04}"),
                format!("{number:04}").repeat(50_000),
            );
            let metadata = json!({"name": name, "namespace": "test", "uid": name});
            let object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "data": {"key": value}});
            let key = format!("/registry/{resource}/test/{name}");
            let revision = client.put(&key, &object.to_string()).await;
            objects.push(Object {
                name,
                value,
                revision,
            });
        }
        objects
    })
}

#[track_caller]
fn assert_lists(list: &Value, objects: &[Object]) {
    let items = list["items"].as_array().unwrap();
    assert_eq!(items.len(), objects.len());
    for (item, object) in items.iter().zip(objects) {
        assert_eq!(item["metadata"]["name"], object.name);
        assert_eq!(
            item["metadata"]["resourceVersion"],
            object.revision.to_string()
        );
        let is_intact = item["data"]["key"] == object.value;
        assert!(is_intact, "{} has another value", object.name);
    }
}

/// The number of `RangeStream` calls that have succeeded, and of the chunks that were sent.
fn streamed(group: &Group) -> (u64, u64) {
    let metrics = group.seats[0].metrics().unwrap();
    let value = |prefix: &str| {
        let mut lines = metrics.lines().filter(|line| line.starts_with(prefix));
        let line = lines.find(|line| line.contains(r#"grpc_method="RangeStream""#));
        line.unwrap().rsplit(' ').next().unwrap().parse().unwrap()
    };
    (
        value(r#"grpc_server_handled_total{grpc_code="OK""#),
        value("grpc_server_msg_sent_total"),
    )
}

/// Since 1.37, the `EtcdRangeStream` feature gate is on by default. The API server does not check etcd's version: it
/// silently falls back to `Range` if the call is unimplemented.
#[test]
#[ignore = "needs Kubernetes 1.37 (VARVE_KUBERNETES, VARVE_KUBERNETES_APISERVER)"]
fn an_api_server_lists_with_range_stream() {
    let mut group = Group::new(vec![varve("3.7")]).unwrap();
    group.start_all();
    let config_maps = store_objects(&group, "configmaps", "ConfigMap");
    let secrets = store_objects(&group, "secrets", "Secret");
    // Secrets have no watch cache, so every list of them reaches Varve.
    let mut api = ApiServer::start(&group, 0, &["--watch-cache-sizes=secrets#0"]);
    api.await_output("get --raw /readyz", "ok");

    api.await_output(
        "get --raw /api/v1/namespaces/test/configmaps?resourceVersion=0",
        "ConfigMapList",
    );
    assert_lists(
        &api.list("configmaps?resourceVersion=0").unwrap(),
        &config_maps,
    );
    let (calls, chunks) = streamed(&group);
    assert!(
        calls > 0,
        "the watch caches were not filled with RangeStream"
    );

    assert_lists(&api.list("secrets").unwrap(), &secrets);
    let first = api.list("secrets?limit=6").unwrap();
    assert_lists(&first, &secrets[..6]);
    assert_eq!(first["metadata"]["remainingItemCount"], 6);

    // The second page is read at the revision of the first.
    group.ctl(&[0], &["del", "/registry/secrets/test/0011"]);
    let token = first["metadata"]["continue"].as_str().unwrap();
    let next_page = format!("secrets?limit=6&continue={token}");
    let second = api.list(&next_page).unwrap();
    assert_lists(&second, &secrets[6..]);
    let version = &first["metadata"]["resourceVersion"];
    assert_eq!(second["metadata"], json!({"resourceVersion": version}));

    let current = api.list("secrets").unwrap();
    assert_lists(&current, &secrets[..11]);
    wait_for("four more streams of 3, 2, 2 and 3 chunks", || {
        let now = streamed(&group);
        (now.0 >= calls + 4 && now.1 >= chunks + 10).then_some(())
    });

    let version = current["metadata"]["resourceVersion"].as_str().unwrap();
    group.ctl(&[0], &["compact", version]);
    let error = api.list(&next_page).err().unwrap();
    assert!(error.contains("(Expired)"), "{error}");
}
