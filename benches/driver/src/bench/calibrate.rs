//! The requests of a real Kubernetes API server.

use anyhow::{Context as _, Result};
use varve_testkit::{CLIENT_PORT, Process};

use crate::args::Args;
use crate::cluster::Cluster;
use crate::programs::{Program, script};

pub(super) const HELP: &str =
    "Prints the requests that kube-apiserver sends to etcd 3.7 for each API operation

  --kube-apiserver FILE  The API server's binary
  --idle-seconds N       Time to record periodic requests [default: 630]";

const API_PORT: u16 = 17443;
const PROXY_PORT: u16 = 17383;

pub(super) fn run(args: &Args) -> Result<()> {
    let debug = Program::new("env").with("GODEBUG=http2debug=2");
    let etcd = args.etcd().with("--log-level=debug").under(&debug);
    let cluster = Cluster::running(args, &etcd, 1)?;
    let (host, token) = (cluster.apis()[0].0, fastrand::u128(..));
    let [key, tokens, certs, log] = &["key", "tokens", "certs", "log"].map(|n| cluster.dir.join(n));
    Program::new("openssl")
        .args(["genrsa", "-out", key])
        .run()?;
    std::fs::write(tokens, format!("{token},admin,admin,system:masters\n"))?;
    let api = Program::new(args.text("--kube-apiserver")?)
        .with(format!("--etcd-servers=http://{host}:{PROXY_PORT}"))
        .with(format!("--bind-address={host} --secure-port={API_PORT}"))
        .with(format!("--advertise-address={host}"))
        .with("--endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/16")
        .with("--service-account-issuer=https://localhost --etcd-compaction-interval=2m")
        .with("--disable-admission-plugins=ServiceAccount")
        .args(["--cert-dir", certs, "--token-auth-file", tokens])
        .args(["--service-account-key-file", key])
        .args(["--service-account-signing-key-file", key]);
    let api = Process::spawn(&mut api.command(), log)?;
    script("kubernetes_trace")
        .with(format!(
            "{host} {API_PORT} {PROXY_PORT} {CLIENT_PORT} {token}"
        ))
        .args([format!("{}.log", cluster.members[0].data)])
        .with(args.text("--idle-seconds")?)
        .run()
        .with_context(|| api.log_tail())
}
