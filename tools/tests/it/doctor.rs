//! `varvectl doctor` with more than one cluster, at a standby, and where the client URLs are unreachable.
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::Command;

use serde_json::{Value, json};
use varve_server::Server;
use varve_testkit::{
    CLIENT_PORT, HttpRequest, PEER_PORT, Process, TIMEOUT, loopback_address, program, wait_for,
};

use crate::diagnosis::{Ctl, builder, endpoint, start};

mod agreement;
mod discovery;
mod login;
mod routes;
mod tls;

const TOP: [&str; 2] = ["top", "--interval=10ms"];

fn at(servers: &[Server]) -> Ctl {
    let endpoints: Vec<_> = servers.iter().map(endpoint).collect();
    Ctl::at(&endpoints.join(","))
}

#[track_caller]
fn assert_split(ctl: &Ctl, evidence: &str) {
    let report = ctl.json(&["doctor"]);
    let first = &report["findings"][0];
    let has = |field: &str, text| first[field].as_str().unwrap().contains(text);
    assert!(has("summary", "different clusters"), "{report}");
    assert!(has("detail", evidence), "{report}");
    assert_eq!(report["healthy"], false);
}

#[test]
fn two_cluster_ids_are_reported_with_and_without_passwords() {
    let servers = [start(builder()), start(builder())];
    assert_split(&at(&servers), "different cluster IDs");
    for server in &servers {
        Ctl::at(&endpoint(server)).enable_auth("alice");
    }
    assert_split(&at(&servers).user("root"), "different cluster IDs");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn clones_with_equal_ids_are_two_clusters() {
    let url = format!("http://{}:{PEER_PORT}", loopback_address());
    let clone = || start(builder().flag("initial-advertise-peer-urls", &url));
    let servers = [clone(), clone()];
    assert_eq!(servers[0].member_id(), servers[1].member_id());
    assert_split(&at(&servers), "one member ID");
}

#[test]
fn members_that_were_forced_apart_are_two_clusters() {
    let servers = builder().start_cluster(2).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let text = at(&servers).run(&["doctor"]).out;
    assert!(text.contains("runs on: m"), "{text}");
    assert!(!text.contains("different clusters"), "{text}");

    let builders: Vec<_> = servers.iter().map(Server::to_builder).collect();
    for server in servers {
        server.shutdown().unwrap();
    }
    // A force is refused beside a member that was forced first.
    for builder in &builders {
        let forced = start(builder.clone().flag("force-new-cluster", true));
        forced.shutdown().unwrap();
    }
    let forced: Vec<_> = builders.into_iter().map(start).collect();
    assert_split(&at(&forced), "under different leaders");
}

#[test]
fn a_client_url_that_leads_to_another_cluster_is_not_a_healthy_member() {
    let other = start(builder());
    let server = start(builder().flag("advertise-client-urls", other.client_url()));
    let ctl = Ctl::at(&endpoint(&server));
    assert_split(&ctl, "different cluster IDs");
    let top = ctl.json(&["top", "--interval=10ms"]);
    assert!(top["members"][0]["error"].is_string(), "{top}");
}

#[test]
fn one_member_at_two_addresses_is_listed_once_with_its_program() {
    let server = start(builder());
    let port = server.client_addr().unwrap().port();
    let ctl = Ctl::at(&format!("{},localhost:{port}", endpoint(&server)));
    let report = ctl.json(&["doctor"]);
    let members = report["members"].as_array().unwrap();
    assert_eq!(members.len(), 1, "{report}");
    assert!(!report.to_string().contains("Largest key"), "{report}");
    assert_eq!(
        json!([
            members[0]["id"],
            members[0]["program"],
            members[0]["version"]
        ]),
        json!([
            format!("{:x}", server.member_id()),
            "varve",
            env!("CARGO_PKG_VERSION")
        ])
    );
}

#[test]
fn the_checklist_is_advice_and_follows_what_clients_do() {
    let server = start(builder());
    let ctl = Ctl::at(&endpoint(&server));
    let doctor = || ctl.run(&["doctor"]).out;
    let text = doctor();
    for area in ["Backups", "Compaction"] {
        let expected = format!("note  {area} could not be confirmed");
        assert!(text.contains(&expected), "{text}");
    }

    let dir = tempfile::tempdir().unwrap();
    ctl.good(&["put", "key", "value"]);
    ctl.good(&["compaction", "2", "--physical"]);
    ctl.good(&[
        "snapshot",
        "save",
        dir.path().join("a.db").to_str().unwrap(),
    ]);
    // The member records both after it has responded.
    wait_for("the snapshot and the compaction", || {
        let text = doctor();
        (text.contains("ok    Backups: a client") && text.contains("ok    Compaction: last run"))
            .then_some(())
    });

    let server = start(builder().flag("auto-compaction-retention", "1h"));
    let text = Ctl::at(&endpoint(&server)).run(&["doctor"]).out;
    assert!(text.contains("ok    Compaction: automatic"), "{text}");

    let nanoseconds = builder().flag("auto-compaction-retention", "1h");
    let server = start(nanoseconds.flag("auto-compaction-mode", "revision"));
    let text = Ctl::at(&endpoint(&server)).run(&["doctor"]).out;
    assert!(text.contains("note  Compaction could not be"), "{text}");
}

#[test]
fn a_standbys_operator_is_sent_to_the_promotion() {
    let primary = start(builder().name("east"));
    let standby = builder().name("west").flag("serve-as-learner", true);
    let standby = standby.bind().unwrap();
    let (east, west) = (
        primary.peer_url().to_string(),
        standby.peer_url().to_string(),
    );
    let add = ["member", "add", "west", "--learner", "--peer-urls", &west];
    Ctl::at(&endpoint(&primary)).good(&add);
    let standby = standby.join(&format!("east={east},west={west}")).unwrap();
    standby.wait_ready(TIMEOUT).unwrap();
    primary.shutdown().unwrap();

    let ctl = Ctl::at(&endpoint(&standby));
    // With a user, the login fails, and only the metrics show that this is a learner.
    for ctl in [&ctl.user("root"), &ctl] {
        let text = ctl.run(&["doctor", "--command-timeout=2s"]).out;
        assert!(text.contains("\"Promote the standby\""), "{text}");
        for wrong in [
            "--force-new-cluster",
            "Recover a cluster",
            "Restore a cluster",
        ] {
            assert!(!text.contains(wrong), "{text}");
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn the_state_is_unknown_if_no_member_responds() {
    let server = start(builder());
    let down = format!("{}:{CLIENT_PORT}", loopback_address());
    // The second server is healthy, but does not speak TLS.
    for url in [down, format!("https://{}", endpoint(&server))] {
        let ctl = Ctl::at(&url);
        for ctl in [&ctl.user("root"), &ctl] {
            let text = ctl.run(&["doctor", "--command-timeout=1s"]).out;
            assert!(text.starts_with("BAD   No member responded"), "{text}");
            for step in [
                "--certs-dir",
                "revoked client certificate",
                "run varve recover on one that has data, or on any if none has",
            ] {
                assert!(text.contains(step), "{text}");
            }
            assert!(
                !text.contains("--user") && !text.contains("leader"),
                "{text}"
            );
        }
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn unreachable_client_urls_are_not_a_lost_quorum() {
    let member = |name| {
        let closed = format!("http://{}:{CLIENT_PORT}", loopback_address());
        builder().name(name).flag("advertise-client-urls", closed)
    };
    let servers = Server::start_cluster(["a", "b", "c"].map(member)).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let run = |ctl: Ctl, command| ctl.run(&[command]);
    let unchecked = "Member b could not be checked";
    let doctor = run(at(&servers[..1]), "doctor");
    assert!(
        doctor.code == Some(1) && doctor.out.contains(unchecked),
        "{doctor:?}"
    );
    for wrong in [
        "Quorum lost",
        "varve recover",
        "--force-new-cluster",
        "member remove",
    ] {
        assert!(!doctor.out.contains(wrong), "{doctor:?}");
    }
    let top = run(at(&servers[..1]), "top");
    assert!(
        top.out.contains("unknown") && !top.out.contains("down"),
        "{top:?}"
    );

    let doctor = run(at(&servers), "doctor");
    for text in [
        "reachable: 3 of 3",
        "3 members have the same data",
        "Member b was checked at",
    ] {
        assert!(doctor.out.contains(text), "{doctor:?}");
    }
    // The console's timeouts are fixed.
    wait_for("the console's verdict", || {
        let page = HttpRequest::get("/console/").send(servers[0].client_addr().unwrap());
        page.unwrap().text().contains(unchecked).then_some(())
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_is_found_at_any_of_its_client_urls() {
    let member = |name| {
        let ip = loopback_address();
        let open = format!("http://{ip}:{CLIENT_PORT}");
        let urls = format!("http://{ip}:1,{open}");
        builder()
            .name(name)
            .flag("listen-client-urls", open)
            .flag("advertise-client-urls", urls)
    };
    let servers = Server::start_cluster(["a", "b", "c"].map(member)).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let doctor = at(&servers[..1]).run(&["doctor"]);
    assert!(doctor.out.contains("reachable: 3 of 3"), "{doctor:?}");
    assert_eq!(doctor.out.matches(":1 could not be checked").count(), 3);
    // The console's timeouts are fixed.
    wait_for("the console's verdict", || {
        let page = HttpRequest::get("/console/").send(servers[0].client_addr().unwrap());
        let page = page.unwrap();
        let has = |text| page.text().contains(text);
        (has("follower") && !has("could not be checked") && !has("unreachable")).then_some(())
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_dial_that_times_out_keeps_its_cause() {
    let silent = TcpListener::bind((loopback_address(), 0)).unwrap();
    let advertised = format!("http://{}", silent.local_addr().unwrap());
    let server = start(builder().flag("advertise-client-urls", advertised));
    let run =
        Ctl::at(&endpoint(&server)).run(&["doctor", "--dial-timeout=2s", "--command-timeout=6s"]);
    assert!(
        run.out.contains("timed out during the HTTP/2 handshake"),
        "{run:?}"
    );
}

/// The address of a server that has only metrics.
fn serve_metrics(has_leader: u8) -> SocketAddr {
    let listener = TcpListener::bind((loopback_address(), 0)).unwrap();
    let address = listener.local_addr().unwrap();
    let response = format!("HTTP/1.0 200 OK\r\n\r\netcd_server_has_leader {has_leader}\n");
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            if head.first().is_some_and(|line| line.starts_with("GET")) {
                drop(stream.write_all(response.as_bytes()));
            }
        }
    });
    address
}

/// As with slow DNS, only the metrics arrive, and they show a leader.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_failed_connection_is_not_blamed_on_the_quorum() {
    let ctl = Ctl::at(&serve_metrics(1).to_string());
    let run = ctl.run(&["doctor", "--command-timeout=3s"]);
    assert!(
        run.err.contains("failed to connect") && !run.out.contains("quorum"),
        "{run:?}"
    );
}

#[test]
fn a_slow_request_is_not_blamed_on_the_quorum() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let ctl = Ctl::at(&listener.local_addr().unwrap().to_string());
    // gRPC clients get an empty SETTINGS frame, and then no response.
    std::thread::spawn(move || {
        let mut stalled = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            if head.first().is_some_and(|line| line.starts_with("GET")) {
                drop(stream.write_all(b"HTTP/1.0 200 OK\r\n\r\netcd_server_has_leader 1\n"));
            } else {
                drop(stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]));
                stalled.push(stream);
            }
        }
    });
    let text = ctl.run(&["doctor", "--command-timeout=3s"]).out;
    assert!(
        text.contains("may only be slow") && !text.contains("quorum"),
        "{text}"
    );
}

/// As behind a load balancer, the URL of `b` reaches `a` whether or not `b` is running.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_member_whose_url_leads_to_another_is_not_taken_for_healthy() {
    let shared = format!("http://{}:{CLIENT_PORT}", loopback_address());
    let first = builder().name("a").client_url(shared.clone());
    let second = builder().name("b").flag("advertise-client-urls", shared);
    let servers = Server::start_cluster([first, second]).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let run = |ctl: Ctl| ctl.run(&["doctor"]);
    let doctor = run(at(&servers[..1]));
    let mut lines = doctor.out.lines();
    let finding = lines.find(|line| line.contains("Member b could not be checked"));
    assert!(
        finding.is_some_and(|line| line.contains("BAD")),
        "{doctor:?}"
    );
    let doctor = run(at(&servers));
    assert!(doctor.out.contains("reachable: 2 of 2"), "{doctor:?}");
    let load = at(&servers[..1]).run(&["load", "--cluster"]);
    assert!(format!("{load:?}").contains("leads to member"), "{load:?}");
    at(&servers).good(&["load", "--cluster"]);
}

/// Forwards each connection to the next of `targets`.
fn relay(listener: TcpListener, targets: impl Iterator<Item = SocketAddr> + Send + 'static) {
    std::thread::spawn(move || {
        for (near, target) in listener.incoming().flatten().zip(targets) {
            let far = TcpStream::connect(target).unwrap();
            let copies = (near.try_clone().unwrap(), far.try_clone().unwrap());
            for (mut from, mut to) in [(near, copies.1), (far, copies.0)] {
                std::thread::spawn(move || {
                    drop(std::io::copy(&mut from, &mut to));
                    drop(to.shutdown(Shutdown::Write));
                });
            }
        }
    });
}

/// The members in the `watchers` report, in order, and its errors.
fn reported(endpoints: &[&str], flags: &[&str]) -> (Vec<String>, Value) {
    let report = Ctl::at(&endpoints.join(",")).json(&[&["watchers"], flags].concat());
    let members = report["members"].as_array().unwrap().iter();
    let names = members.map(|it| it["member"].as_str().unwrap().to_owned());
    (names.collect(), report["errors"].clone())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn reports_reach_every_member_behind_a_load_balancer() {
    let listener = TcpListener::bind((loopback_address(), 0)).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let member = |name| builder().name(name).flag("advertise-client-urls", &url);
    let servers = Server::start_cluster(["a", "b"].map(member)).unwrap();
    for server in &servers {
        server.wait_ready(TIMEOUT).unwrap();
    }
    let [a, b] = [0, 1].map(|at| servers[at].client_addr().unwrap());
    // Whichever member is asked for, the first requests go to `a`, and the following ones to either.
    let targets = [a, a].into_iter().chain([a, b, b].into_iter().cycle());
    relay(listener, targets);
    let load = at(&servers[..1]).run(&["load", "--cluster"]);
    assert_eq!(load.code, Some(0), "{load:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_members_grpc_and_http_urls_count_once() {
    let grpc = format!("http://{}:{CLIENT_PORT}", loopback_address());
    let http = format!("http://{}:{CLIENT_PORT}", loopback_address());
    let member = builder().client_url(&grpc);
    let _server = start(member.flag("listen-client-http-urls", &http));
    let run = Ctl::at(&format!("{grpc},{http}")).run(&["watchers"]);
    assert_eq!(run.code, Some(0), "{run:?}");
    assert!(run.err.contains(&format!("skipped {http}")), "{run:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn reports_do_not_merge_two_clusters() {
    let url = || format!("http://{}:{CLIENT_PORT}", loopback_address());
    let [a, b, a_http, b_http] = [url(), url(), url(), url()];
    let _servers = [("a", &a, &a_http), ("b", &b, &b_http)].map(|(name, grpc, http)| {
        let member = builder().name(name).client_url(grpc);
        start(member.flag("listen-client-http-urls", http))
    });
    for (first, second, flags, name) in [
        (&a, &b, &[][..], "a"),
        (&a, &b, &["--cluster"], "a"),
        (&b, &a, &["--cluster"], "b"),
        (&a_http, &b_http, &[], &a_http),
        (&a_http, &b, &[], &a_http),
        (&a_http, &b, &["--cluster"], &a_http),
        (&a, &b_http, &["--cluster"], "a"),
    ] {
        let error = "it is not in the other endpoints' cluster; run varvectl doctor";
        let errors = json!([{"endpoint": second, "error": error}]);
        assert_eq!(
            reported(&[first, second], flags),
            (vec![name.to_owned()], errors)
        );
        assert_top_rejects(first, second);
    }
}

#[track_caller]
fn assert_top_rejects(first: &str, second: &str) {
    let top = Ctl::at(&format!("{first},{second}")).run(&TOP);
    let error = format!("{second}: it is not in the other endpoints' cluster");
    assert!(top.code == Some(1) && top.err.contains(&error), "{top:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn an_endpoint_that_names_no_cluster_is_a_warning() {
    let server = start(builder());
    let closed = format!("{}:{CLIENT_PORT}", loopback_address());
    let ctl = Ctl::at(&format!("{closed},{}", endpoint(&server)));
    for args in [TOP, ["watchers", "--cluster"]] {
        let run = ctl.run(&args);
        let warning = format!("skipped {closed}, which may be in another cluster");
        assert!(run.code == Some(0) && run.err.contains(&warning), "{run:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn grpc_proxies_are_distinct_and_belong_to_their_cluster() {
    let servers = ["a", "b"].map(|name| start(builder().name(name)));
    let [a, b] = servers.each_ref().map(endpoint);
    let dir = tempfile::tempdir().unwrap();
    let proxies = [(); 2].map(|()| format!("{}:{CLIENT_PORT}", loopback_address()));
    let _processes = proxies.each_ref().map(|address| {
        let mut command = Command::new(program("varve"));
        command.args(["grpc-proxy", "start", "--endpoints", &a]);
        command.args(["--listen-addr", address, "--advertise-client-url", address]);
        command.args(["--resolver-prefix=proxies", "--resolver-ttl=600"]);
        Process::spawn(command.current_dir(&dir), dir.path().join(address)).unwrap()
    });
    let proxy = &proxies[0];
    wait_for("both proxies to register", || {
        let list = Ctl::at(proxy).run(&["member", "list"]).out;
        proxies.iter().all(|it| list.contains(it)).then_some(())
    });
    let rows = |endpoints: &str| {
        Ctl::at(endpoints).json(&TOP)["members"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!((rows(proxy), rows(&format!("{proxy},{a}"))), (2, 1));
    assert_top_rejects(proxy, &b);
    // A proxy ignores progress requests.
    let history = |endpoint: &str| Ctl::at(endpoint).run(&["history", "absent"]);
    let (proxied, direct) = (history(proxy), history(&a));
    assert_eq!(proxied.code, direct.code, "{proxied:?}");
    assert!(!proxied.err.contains("no progress"), "{proxied:?}");
    assert_eq!(
        reported(&[proxy, &a], &["--cluster"]),
        (vec!["a".to_owned()], json!([]))
    );
}

/// A clone of `a` has its IDs and its first member list, like a member that was cut off before `b` joined.
#[test]
fn a_stale_member_list_hides_no_member_from_the_reports() {
    let a = start(builder().name("a"));
    let clone = builder()
        .name("a")
        .flag("initial-advertise-peer-urls", a.peer_url());
    let stale = start(clone.flag("advertise-client-urls", a.client_url()));
    assert_eq!(stale.member_id(), a.member_id());
    let b = builder().name("b").bind().unwrap();
    let (a_peer, b_peer) = (a.peer_url().to_string(), b.peer_url().to_string());
    let ctl = Ctl::at(&endpoint(&a));
    ctl.good(&["member", "add", "b", "--learner", "--peer-urls", &b_peer]);
    let b = b.join(&format!("a={a_peer},b={b_peer}")).unwrap();
    b.wait_ready(TIMEOUT).unwrap();
    wait_for("the client URL of b", || {
        let list = ctl.run(&["member", "list"]).out;
        list.contains(&endpoint(&b)).then_some(())
    });

    discovery::check_second_round(&stale, &a, &b);

    let (stale, b) = (endpoint(&stale), endpoint(&b));
    // The clone's client URL leads to another server with its IDs, whose members are not the clone's.
    assert_eq!(reported(&[&stale], &["--cluster"]).0, ["a"]);
    let (names, errors) = reported(&[&stale, &endpoint(&a)], &["--cluster"]);
    assert_eq!((names.join(","), errors), ("a,b".to_owned(), json!([])));
    let (names, errors) = reported(&[&stale, &b], &[]);
    assert_eq!((names.len(), errors), (2, json!([])));

    // The learner `b` has no member list, and still selects the cluster.
    let other = start(builder());
    let (names, errors) = reported(&[&b, &endpoint(&other)], &["--cluster"]);
    assert_eq!(
        (names.len(), &errors[0]["endpoint"]),
        (1, &json!(endpoint(&other)))
    );
    assert_top_rejects(&b, &endpoint(&other));
}
