//! Advertised client URLs that lead to another cluster, to a load balancer, or to a frozen member.
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;

use parking_lot::Mutex;
use varve_server::Server;
use varve_testkit::{
    CLIENT_PORT, HttpRequest, PEER_PORT, Process, TIMEOUT, loopback_address, program, wait_for,
};

use super::agreement::Console;
use super::{TOP, at, relay};
use crate::diagnosis::{Ctl, builder, endpoint, start};

/// The bytes that clients have sent to a listener.
#[derive(Clone, Default)]
struct Recording(Arc<Mutex<Vec<u8>>>);

impl Recording {
    /// Forwards the connections to `target`, or leaves them without a response.
    fn start(listener: TcpListener, target: Option<SocketAddr>) -> Self {
        Self::start_filtered(listener, target, |_| true)
    }

    /// Closes HTTP/1 connections, like etcd's gRPC port with `--listen-client-http-urls`.
    fn start_for_grpc(listener: TcpListener, target: &Server) -> Self {
        Self::start_filtered(listener, target.client_addr(), |stream| {
            let mut first = [0];
            stream.peek(&mut first).is_ok() && first != *b"G"
        })
    }

    fn start_filtered(
        listener: TcpListener,
        target: Option<SocketAddr>,
        is_accepted: fn(&TcpStream) -> bool,
    ) -> Self {
        let recording = Self::default();
        let shared = recording.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().flatten().filter(is_accepted) {
                let far = target.and_then(|it| TcpStream::connect(it).ok());
                if let Some(far) = &far {
                    let (mut from, mut to) = (far.try_clone().unwrap(), near.try_clone().unwrap());
                    std::thread::spawn(move || {
                        drop(std::io::copy(&mut from, &mut to));
                        drop(to.shutdown(Shutdown::Write));
                    });
                }
                let shared = shared.clone();
                std::thread::spawn(move || shared.record(&near, far.as_ref()));
            }
        });
        recording
    }

    fn record(&self, mut near: &TcpStream, mut far: Option<&TcpStream>) {
        let mut buffer = [0; 4096];
        while let Ok(length @ 1..) = near.read(&mut buffer) {
            self.0.lock().extend(&buffer[..length]);
            drop(far.as_mut().map(|far| far.write_all(&buffer[..length])));
        }
        drop(far.map(|far| far.shutdown(Shutdown::Write)));
    }

    fn has(&self, text: &str) -> bool {
        let recorded = String::from_utf8_lossy(&self.0.lock()).to_lowercase();
        recorded.contains(text)
    }
}

fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind((loopback_address(), 0)).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

/// The members `a` and `b`, of which `b` advertises `url`.
fn cluster_where_b_advertises(url: &str) -> Vec<Server> {
    let second = builder().name("b").flag("advertise-client-urls", url);
    let servers = Server::start_cluster([builder().name("a"), second]).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    servers
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn credentials_are_not_sent_to_another_cluster() {
    let ((listener, url), other) = (listen(), start(builder()));
    let recording = Recording::start(listener, other.client_addr());
    let servers = cluster_where_b_advertises(&url);
    Ctl::at(&endpoint(&other)).enable_auth("app");
    at(&servers[..1]).enable_auth("app");
    for count in [1, 2] {
        let root = at(&servers[..count]).user("root");
        let doctor = root.run(&["doctor"]);
        assert_eq!(doctor.code, Some(1), "{doctor:?}");
        let load = root.run(&["load", "--cluster"]);
        assert_eq!(load.code, Some(i32::from(count == 1)), "{load:?}");
        for run in [doctor, root.run(&TOP)] {
            assert!(run.out.contains("leads to a different cluster"), "{run:?}");
        }
    }
    for command in [
        "endpoint health",
        "endpoint status",
        "endpoint hashkv",
        "defrag",
    ] {
        let args: Vec<_> = command.split(' ').chain(["--cluster"]).collect();
        let run = at(&servers[..1]).user("root").run(&args);
        let output = format!("{}{}", run.out, run.err);
        assert!(
            run.code == Some(1) && output.contains("leads to a different cluster"),
            "{run:?}"
        );
    }
    assert!(!recording.has("secret") && !recording.has("authorization"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_tunnel_wins_over_a_local_cluster_with_the_same_ids() {
    let peer = format!("http://{}:{PEER_PORT}", loopback_address());
    let clone = || builder().flag("initial-advertise-peer-urls", &peer);
    let ((listener, url), local) = (listen(), start(clone()));
    let recording = Recording::start(listener, local.client_addr());
    let remote = start(clone().flag("advertise-client-urls", url));
    assert_eq!(local.member_id(), remote.member_id());
    let (ctl, local_ctl) = (Ctl::at(&endpoint(&remote)), Ctl::at(&endpoint(&local)));
    ctl.good(&["put", "remote/key", "value"]);
    local_ctl.good(&["put", "local/key", "value"]);
    ctl.enable_auth("app");
    local_ctl.enable_auth("app");

    let root = ctl.user("root");
    let space = root.good(&["space", "--cluster"]);
    assert!(
        space.contains("remote/") && !space.contains("local/"),
        "{space}"
    );
    assert_eq!(root.json(&TOP)["members"][0]["role"], "leader");
    root.run(&["doctor"]);
    assert!(!recording.has("secret") && !recording.has("authorization"));
}

/// The tunnel has no metrics, so that its process is unknown.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_defragmentation_needs_proof_that_a_url_leads_to_no_clone() {
    // A loopback URL is followed from behind a tunnel only if several members advertise it.
    let ((listener, url), (tunnel, tunnel_url)) = (listen(), listen());
    let member = |name| builder().name(name).flag("advertise-client-urls", &url);
    let a = start(member("a"));
    let clone = start(member("a").flag("initial-advertise-peer-urls", a.peer_url()));
    let b = member("b").bind().unwrap();
    let (a_peer, b_peer) = (a.peer_url().to_string(), b.peer_url().to_string());
    let direct = Ctl::at(&endpoint(&a));
    direct.good(&["member", "add", "b", "--learner", "--peer-urls", &b_peer]);
    let _b = b.join(&format!("a={a_peer},b={b_peer}")).unwrap();
    wait_for("the client URL of b", || {
        (direct.run(&["member", "list"]).out.matches(&url).count() == 2).then_some(())
    });
    let target = Arc::new(Mutex::new(clone.client_addr().unwrap()));
    let current = Arc::clone(&target);
    relay(listener, std::iter::repeat_with(move || *current.lock()));
    Recording::start_for_grpc(tunnel, &a);

    let ctl = Ctl::at(&tunnel_url);
    let run = ctl.run(&["defrag", "--cluster"]);
    assert!(
        run.code == Some(1) && run.out.is_empty() && run.err.contains("rather than a clone"),
        "{run:?}"
    );
    let run = ctl.run(&["endpoint", "status", "--cluster"]);
    assert!(run.err.contains("identified only by their IDs"), "{run:?}");
    *target.lock() = a.client_addr().unwrap();
    ctl.good(&["defrag", "--cluster"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_proxy_that_advertises_another_cluster_leaks_no_credentials() {
    let (server, other) = (start(builder()), start(builder()));
    let ((listener, url), dir) = (listen(), tempfile::tempdir().unwrap());
    let recording = Recording::start(listener, other.client_addr());
    let direct = Ctl::at(&endpoint(&server));
    direct.good(&["put", "key", "value"]);
    direct.good(&["user", "add", "narrow:secret"]);
    direct.good(&["role", "add", "narrow"]);
    direct.good(&["role", "grant-permission", "narrow", "read", "absent"]);
    direct.good(&["user", "grant-role", "narrow", "narrow"]);
    direct.enable_auth("app");
    Ctl::at(&endpoint(&other)).enable_auth("app");
    let proxy = format!("{}:{CLIENT_PORT}", loopback_address());
    let mut command = Command::new(program("varve"));
    command.args(["grpc-proxy", "start", "--endpoints", &endpoint(&server)]);
    command.args(["--listen-addr", &proxy, "--advertise-client-url", &url]);
    let _process = Process::spawn(command.current_dir(&dir), dir.path().join("log")).unwrap();
    let root = Ctl::at(&proxy).user("root");
    wait_for("the proxy", || {
        root.run(&["member", "list"])
            .out
            .contains(&url)
            .then_some(())
    });

    for args in [&["doctor"][..], &TOP, &["defrag", "--cluster"]] {
        let run = root.run(args);
        let output = format!("{}{}", run.out, run.err);
        assert!(output.contains("leads to a different cluster"), "{run:?}");
    }
    for credential in ["secret", "token", "authorization"] {
        assert!(!recording.has(credential), "{credential}");
    }

    // A proxy ignores progress requests, so `history` must watch all keys.
    let run = Ctl::at(&proxy).user("narrow").run(&["history", "absent"]);
    assert!(
        run.code == Some(1) && run.err.contains("needs permission to read all keys"),
        "{run:?}"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_console_reports_a_client_url_that_leads_to_another_cluster() {
    let (other, dir) = (start(builder()), tempfile::tempdir().unwrap());
    let servers = cluster_where_b_advertises(&other.client_url().to_string());
    let finding = "The client URL of member b leads to another cluster";
    let console = Console::start(&at(&servers), &dir.path().join("console"));
    console.wait_for_page("", |html| html.contains(finding));
    let doctor = at(&servers).run(&["doctor"]);
    assert!(doctor.out.contains(finding), "{doctor:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_console_is_connected_to_one_member_behind_a_load_balancer() {
    let ((listener, url), dir) = (listen(), tempfile::tempdir().unwrap());
    let member = |name| builder().name(name).flag("advertise-client-urls", &url);
    let servers = Server::start_cluster(["a", "b"].map(member)).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    relay(
        listener,
        std::iter::repeat(servers[1].client_addr().unwrap()),
    );
    let console = Console::start(&Ctl::at(&url), &dir.path().join("console"));
    let html = console.wait_for_page("", |html| html.contains("b <small>connected"));
    assert_eq!(html.matches("<small>connected").count(), 1, "{html}");
    assert!(!html.contains("Metrics for <b>a"), "{html}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_frozen_endpoint_is_not_tried_twice() {
    let (listener, url) = listen();
    let recording = Recording::start(listener, None);
    let servers = cluster_where_b_advertises(&url);
    let ctl = Ctl::at(&format!("{},{url}", endpoint(&servers[0])));
    let run = ctl.run(&["load", "--cluster", "--dial-timeout=10s"]);
    assert!(
        run.code == Some(1) && run.err.contains("timed out"),
        "{run:?}"
    );
    assert!(!recording.has("/varve/load"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_load_balancer_does_not_hide_the_members_own_endpoints() {
    let (listener, url) = listen();
    let member = |name| builder().name(name).flag("advertise-client-urls", &url);
    let servers = Server::start_cluster(["a", "b"].map(member)).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let addresses = [0, 1].map(|seat| servers[seat].client_addr().unwrap());
    relay(listener, addresses.into_iter().cycle());
    let endpoints = [url, endpoint(&servers[0]), endpoint(&servers[1])];
    for _ in 0..3 {
        let run = Ctl::at(&endpoints.join(",")).run(&TOP);
        assert!(!run.out.contains("another member"), "{run:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_forwarder_on_the_members_host_is_no_tunnel() {
    let servers = Server::start_cluster(["a", "b"].map(|name| builder().name(name))).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let (listener, url) = listen();
    Recording::start(listener, servers[0].client_addr());
    Ctl::at(&url).good(&["load", "--cluster"]);
    let status = Ctl::at(&url).good(&["endpoint", "status", "--cluster"]);
    assert_eq!(status.lines().count(), 2, "{status}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_server_that_does_not_identify_itself_gets_no_token() {
    let ((listener, url), (web, _)) = (listen(), listen());
    let recording = Recording::start(listener, web.local_addr().ok());
    std::thread::spawn(move || {
        for mut stream in web.incoming().flatten() {
            drop(stream.read(&mut [0; 4096]));
            let response =
                "HTTP/1.1 401 Unauthorized\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
            drop(stream.write_all(response.as_bytes()));
        }
    });
    let servers = cluster_where_b_advertises(&url);
    at(&servers[..1]).enable_auth("app");
    at(&servers[..1])
        .user("root")
        .run(&["watchers", "--cluster"]);
    assert!(recording.has("/varve/watchers") && !recording.has("authorization"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_url_that_serves_only_grpc_is_identified_before_the_login() {
    let ((own, own_url), (foreign, foreign_url)) = (listen(), listen());
    let other = start(builder());
    let foreign = Recording::start_for_grpc(foreign, &other);
    let servers = cluster_where_b_advertises(&format!("{foreign_url},{own_url}"));
    Recording::start_for_grpc(own, &servers[1]);
    Ctl::at(&endpoint(&other)).enable_auth("app");
    at(&servers[..1]).enable_auth("app");
    let top = at(&servers[..1]).user("root").json(&TOP);
    let b = top["members"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["member"] == "b");
    let b = b.unwrap();
    assert!(b["lag_entries"].is_number(), "{top}");
    assert!(
        b["error"].to_string().contains("a different cluster"),
        "{top}"
    );
    assert!(!foreign.has("secret") && !foreign.has("token"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn every_tool_reports_a_second_url_that_leads_to_another_cluster() {
    let other = start(builder());
    let own = format!("http://{}:{CLIENT_PORT}", loopback_address());
    let urls = format!("{own},{}", other.client_url());
    let member = builder().name("a").flag("listen-client-urls", own);
    let server = start(member.flag("advertise-client-urls", urls));
    let (ctl, dir) = (Ctl::at(&endpoint(&server)), tempfile::tempdir().unwrap());
    let finding = "The client URL of member a leads to another cluster";
    // The console's timeouts are fixed.
    wait_for("the verdict of the built-in console", || {
        let page = HttpRequest::get("/console/").send(server.client_addr().unwrap());
        page.unwrap().text().contains(finding).then_some(())
    });
    let console = Console::start(&ctl, &dir.path().join("console"));
    console.wait_for_page("", |html| html.contains(finding));
    for args in [&["doctor"][..], &TOP] {
        let run = ctl.run(args);
        assert!(run.out.contains("leads to a different cluster"), "{run:?}");
    }
}

fn ready_cluster(size: usize) -> Vec<Server> {
    let servers = builder().start_cluster(size).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    servers
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_proxy_of_several_members_may_be_addressed_by_another_name() {
    let (servers, dir) = (ready_cluster(2), tempfile::tempdir().unwrap());
    at(&servers[..1]).enable_auth("app");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let advertised = listener.local_addr().unwrap();
    let proxy = format!("{}:{CLIENT_PORT}", loopback_address());
    let backends = format!("{},{}", endpoint(&servers[0]), endpoint(&servers[1]));
    let mut command = Command::new(program("varve"));
    command.args(["grpc-proxy", "start", "--endpoints", &backends]);
    command.args(["--listen-addr", &proxy]);
    command.args(["--advertise-client-url", &advertised.to_string()]);
    let _process = Process::spawn(command.current_dir(&dir), dir.path().join("log")).unwrap();
    wait_for("the proxy", || {
        (Ctl::at(&proxy).user("root").run(&["get", "key"]).code == Some(0)).then_some(())
    });
    relay(listener, std::iter::repeat(proxy.parse().unwrap()));

    let root = Ctl::at(&format!("localhost:{}", advertised.port())).user("root");
    for _ in 0..3 {
        root.good(&["defrag", "--cluster"]);
        let run = root.run(&["endpoint", "status", "--cluster"]);
        assert!(run.code == Some(0) && run.err.is_empty(), "{run:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn members_behind_a_load_balancer_are_examined_at_their_client_urls() {
    let ((listener, url), servers) = (listen(), ready_cluster(2));
    let addresses = [0, 1].map(|seat| servers[seat].client_addr().unwrap());
    relay(listener, addresses.into_iter().cycle());
    let ctl = Ctl::at(&url);
    for _ in 0..2 {
        let top = ctl.run(&TOP);
        assert!(top.code == Some(0) && top.err.is_empty(), "{top:?}");
        assert!(!top.out.contains("another member"), "{top:?}");
        let doctor = ctl.run(&["doctor"]).out;
        assert!(doctor.contains("2 members have the same data"), "{doctor}");
        assert!(!doctor.contains("another member"), "{doctor}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_that_was_forced_into_its_own_cluster_is_not_used() {
    let servers = ready_cluster(3);
    let [a, b, c] = [0, 1, 2].map(|seat| servers[seat].to_builder());
    for server in servers {
        server.shutdown().unwrap();
    }
    // Its former peers cannot reach it.
    let peer_url = format!("http://{}:{PEER_PORT}", loopback_address());
    let c = c.flag("listen-peer-urls", peer_url);
    let forced = start(c.flag("force-new-cluster", true));
    let servers = [a, b].map(|it| it.start().unwrap());
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }

    let check = |ctl: &Ctl| {
        let reason = "the same IDs and its own leader";
        let run = ctl.run(&["defrag", "--cluster"]);
        assert_eq!(run.out.matches("Finished").count(), 2, "{run:?}");
        assert!(run.code == Some(1) && run.err.contains(reason), "{run:?}");
        assert!(run.err.contains(&endpoint(&forced)), "{run:?}");
        let top = ctl.run(&TOP);
        assert_eq!(top.out.matches(reason).count(), 1, "{top:?}");
        let run = ctl.run(&["watchers", "--cluster"]);
        assert!(run.code == Some(1) && run.err.contains(reason), "{run:?}");
    };
    forced.wait_ready(TIMEOUT).unwrap();
    check(&at(&servers[..1]));
    Ctl::at(&endpoint(&forced)).enable_auth("app");
    at(&servers[..1]).enable_auth("app");
    check(&at(&servers[..1]).user("root"));
}
