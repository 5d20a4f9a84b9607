//! Under a real API server and controller manager, deleted objects return from every source, and stay.
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use varve_client::put;
use varve_testkit::{
    CLIENT_PORT, ClusterPermit, PEER_PORT, Process, Signal, TIMEOUT, is_healthy, loopback_address,
    member_args, program, required_path, wait_for,
};

use crate::undo::Operator;

/// Each source restores the objects that have its name in their keys.
const SOURCES: [(&str, &str); 4] = [
    ("from-snapshot", "backup.db.gz"),
    ("from-directory", "copy --rev $good"),
    ("from-wal", "data/member/wal --base older.db --rev $good"),
    ("from-export", "export.jsonl"),
];

#[test]
#[ignore = "needs Kubernetes and etcd 3.7 (VARVE_KUBERNETES, VARVE_ETCD37)"]
fn deleted_objects_return_to_etcd() {
    delete_and_restore(&required_path("VARVE_ETCD37"));
}

#[test]
#[ignore = "needs Kubernetes (VARVE_KUBERNETES)"]
fn deleted_objects_return_to_varve() {
    delete_and_restore(&program("varve"));
}

fn delete_and_restore(server: &Path) {
    let mut cluster = Cluster::start(server);
    let names = SOURCES.map(|(name, _)| name);
    let each = |text: &str| names.map(|name| text.replace("NAME", name)).join(" ");
    cluster.create(
        (0..)
            .zip(names)
            .flat_map(|(number, name)| objects(name, number)),
    );
    cluster.run("kubectl wait --timeout 2m --for condition=Established crd --all");
    cluster.create(names.map(|name| {
        json!({"apiVersion": format!("{name}.example/v1"), "kind": "App", "metadata": {"name": "app"}})
    }));
    cluster.wait("'--for=jsonpath={.status.replicas}=2' deployment --all --all-namespaces");
    cluster.wait("'--for=jsonpath={.status.phase}=Bound' pvc --all");
    cluster.age();
    cluster.run("ctl snapshot save older.db");
    for name in names {
        cluster.run(&format!(
            "kubectl -n {name} create configmap newer --from-literal a=b"
        ));
    }

    let apps = each("apps.NAME.example").replace(' ', ",");
    let listing = format!(
        "kubectl get --all-namespaces --no-headers ns,deploy,rs,pod,sa,cm,secret,pvc,pv,crd,{apps} -o custom-columns=\
         :.kind,:.metadata.name,:.metadata.uid,:.metadata.deletionTimestamp,:.status.phase,:.data.a | tr -s ' '"
    );
    let before = cluster.run(&listing);
    cluster.run("ctl snapshot save backup.db; gzip -1 backup.db; ctl export /registry/ --prefix > export.jsonl");
    let good = cluster.operator.revision();

    let doomed = each("ns/NAME crd/apps.NAME.example pvc/NAME");
    cluster.run(&format!("kubectl delete --timeout 2m {doomed}"));
    cluster.wait("'--for=jsonpath={.status.phase}=Released' pv --all");
    // Like a snapshot of the volume. After the compaction, the directory of an aged member needs --base.
    cluster.store.signal(Signal::STOP).unwrap();
    cluster.run("cp -a data copy");
    cluster.store.signal(Signal::CONT).unwrap();
    cluster.run("ctl compaction current --physical");
    let from_history = format!("ctl undo /registry/ --prefix --rev {good}");
    cluster.operator.fails(1, &from_history, "compacted");

    // As the guide says, because the garbage collector remembers the UIDs of deleted owners.
    cluster.restart_manager();
    for (name, source) in SOURCES {
        // The API server registers the CRD's group again by itself.
        cluster.run(&format!(
            "good={good}; ctl undo /registry/ --prefix --match '*{name}*' --exclude '/registry/events/*' \
             --exclude '/registry/apiregistration.k8s.io/*' --from {source} --read-back-after 0s --apply"
        ));
    }
    cluster.wait("'--for=jsonpath={.status.phase}=Bound' pv --all");
    // Both controllers handle these events after those of the restore.
    cluster.run("kubectl create ns marker; kubectl delete --timeout 2m ns/marker");
    cluster.wait_for_collector();
    assert_eq!(cluster.run(&listing), before);
    rebind_retained_volume(&cluster, names[0], "volume-0");
}

/// Applies a claim's manifest beside its retained volume, and frees the volume with the guide's command.
fn rebind_retained_volume(cluster: &Cluster, claim: &str, volume: &str) {
    let phase = |phase| format!("'--for=jsonpath={{.status.phase}}={phase}'");
    cluster.run(&format!("kubectl delete --timeout 2m pvc/{claim}"));
    cluster.wait(&format!("{} pv/{volume}", phase("Released")));
    cluster.run(&format!(
        "'{}' get -o yaml backup.db.gz /registry/persistentvolumeclaims/default/{claim} | kubectl apply --validate=false -f -",
        program("etcd-dump-db").display()
    ));
    let guide = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/guide/src/forensics.md");
    let guide = std::fs::read_to_string(guide).unwrap();
    let patch = guide.split('`').find(|it| it.starts_with("kubectl patch"));
    cluster.run(&patch.unwrap().replace("NAME", volume));
    cluster.wait(&format!("{} pv/{volume} pvc/{claim}", phase("Bound")));
}

/// A namespace with contents, a CRD, and a claim with its volume.
fn objects(name: &str, number: u8) -> [Value; 6] {
    let object = |version: &str, kind: &str, metadata: Value, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec});
    let inside = json!({"name": "web", "namespace": name});
    let labels = json!({"app": "web"});
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": "web"}]}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {"type": "object"}}});
    let (volume, size, modes) = (
        format!("volume-{number}"),
        json!({"storage": "1Gi"}),
        ["ReadWriteOnce"],
    );
    [
        object("v1", "Namespace", json!({"name": name}), json!({})),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": inside, "stringData": {"a": "b"}}),
        object(
            "apps/v1",
            "Deployment",
            inside,
            json!({"replicas": 2, "selector": {"matchLabels": labels}, "template": pod}),
        ),
        object(
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            json!({"name": format!("apps.{name}.example")}),
            json!({"group": format!("{name}.example"), "scope": "Namespaced", "names": {"kind": "App", "plural": "apps"},
                "versions": [version]}),
        ),
        object(
            "v1",
            "PersistentVolume",
            json!({"name": volume}),
            json!({"capacity": size, "accessModes": modes, "csi": {"driver": "none.example", "volumeHandle": volume}}),
        ),
        object(
            "v1",
            "PersistentVolumeClaim",
            json!({"name": name}),
            json!({"volumeName": volume, "accessModes": modes, "resources": {"requests": size}}),
        ),
    ]
}

/// A control plane without nodes. The fields are dropped in this order.
struct Cluster {
    manager: Option<Process>,
    api_server: Option<Process>,
    operator: Operator,
    store: Process,
    dir: tempfile::TempDir,
    _permit: ClusterPermit,
}

impl Cluster {
    fn start(server: &Path) -> Self {
        let permit = ClusterPermit::acquire();
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let ip = loopback_address();
        let [client, peer] = [CLIENT_PORT, PEER_PORT].map(|port| format!("http://{ip}:{port}"));
        let mut command = Command::new(server);
        command
            .args(member_args("a", &dir.path().join("data"), &client, &peer))
            .arg(format!("--initial-cluster=a={peer}"))
            .args([
                "--snapshot-count=100",
                "--snapshot-catchup-entries=10",
                "--max-wals=1",
            ]);
        let mut store = Process::spawn(&mut command, dir.path().join("store.log")).unwrap();
        store
            .wait_until(TIMEOUT, |_| is_healthy((ip, CLIENT_PORT)))
            .unwrap();
        write_credentials(dir.path(), ip);
        let mut cluster = Self {
            manager: None,
            api_server: None,
            operator: Operator::new(format!("{ip}:{CLIENT_PORT}")),
            store,
            dir,
            _permit: permit,
        };
        let mut api_server = cluster.spawn(&format!(
            "kube-apiserver --etcd-servers={client} --bind-address={ip} --advertise-address={ip} \
             --endpoint-reconciler-type=none --cert-dir=certificates --service-cluster-ip-range=10.96.0.0/16 \
             --token-auth-file=tokens.csv --service-account-issuer=https://localhost \
             --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key"
        ));
        let probe = cluster.script("kubectl get --raw /readyz; kubectl get ns default");
        let is_ready = |_: &Process| cluster.operator.shell(&probe).code == Some(0);
        api_server.wait_until(TIMEOUT, is_ready).unwrap();
        cluster.api_server = Some(api_server);
        cluster.restart_manager();
        cluster
    }

    fn restart_manager(&mut self) {
        self.manager = None;
        let manager = self.spawn(
            "kube-controller-manager --kubeconfig=config --secure-port=0 --leader-elect=false --kube-api-qps=200 \
             --flex-volume-plugin-dir=flex --controllers=namespace,garbagecollector,serviceaccount,deployment,\
             replicaset,persistentvolume-binder,pvc-protection,pv-protection",
        );
        self.manager = Some(manager);
        self.wait_for_collector();
    }

    fn spawn(&self, line: &str) -> Process {
        let (name, flags) = line.split_once(' ').unwrap();
        let mut command = Command::new(required_path("VARVE_KUBERNETES").join(name));
        command.current_dir(&self.dir).args(flags.split(' '));
        Process::spawn(&mut command, self.dir.path().join(name)).unwrap()
    }

    fn script(&self, script: &str) -> String {
        format!(
            r#"set -o pipefail; cd '{}'
               kubectl() {{ "$VARVE_KUBERNETES/kubectl" --kubeconfig config --cache-dir cache "$@"; }}; {script}"#,
            self.dir.path().display()
        )
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        self.operator.ok(&self.script(script))
    }

    #[track_caller]
    fn wait(&self, condition: &str) {
        self.run(&format!("kubectl wait --timeout 2m {condition}"));
    }

    fn create(&self, objects: impl IntoIterator<Item = Value>) {
        let items: Value = objects.into_iter().collect();
        let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
        std::fs::write(self.dir.path().join("list.json"), list.to_string()).unwrap();
        self.run("kubectl create --validate=false -f list.json");
    }

    /// Writes until the WAL has lost the entries that created the objects.
    fn age(&self) {
        // A segment holds 64 MB, and is released by the next Raft snapshot.
        for bytes in [1_000_000; 66].into_iter().chain([1; 110]) {
            self.operator.put(put("ballast", vec![0; bytes]));
        }
        self.run("ctl compaction current --physical; ctl defrag");
        let first = "data/member/wal/0000000000000000-0000000000000000.wal";
        let is_purged = || (!self.dir.path().join(first).exists()).then_some(());
        wait_for("the purge of the first WAL segment", is_purged);
    }

    /// Returns once the garbage collector has deleted a new orphan.
    fn wait_for_collector(&self) {
        let owner = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "none", "uid": "none"});
        let metadata = json!({"name": "orphan", "ownerReferences": [owner]});
        self.create([json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})]);
        let is_collected = || {
            self.run("kubectl get cm/orphan --ignore-not-found")
                .is_empty()
        };
        wait_for("the garbage collector", || is_collected().then_some(()));
    }
}

fn write_credentials(dir: &Path, api_server: Ipv4Addr) {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let config = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "users": [{"name": "test", "user": {"token": "secret"}}],
        "clusters": [{"name": "test", "cluster": {"server": format!("https://{api_server}:6443"), "insecure-skip-tls-verify": true}}],
    });
    for (name, content) in [
        ("accounts.key", key.serialize_pem() + &key.public_key_pem()),
        (
            "tokens.csv",
            "secret,admin,admin,system:masters\n".to_owned(),
        ),
        ("config", config.to_string()),
    ] {
        std::fs::write(dir.join(name), content).unwrap();
    }
}
