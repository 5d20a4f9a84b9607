//! `doctor` when servers reject the TLS handshake.
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};

use varve_server::Server;
use varve_testkit::{TIMEOUT, loopback_address};

use super::serve_metrics;
use crate::diagnosis::{Ctl, builder, endpoint};

/// The address of a server that rejects every TLS handshake.
fn reject_handshakes() -> SocketAddr {
    let listener = TcpListener::bind((loopback_address(), 0)).unwrap();
    let rejecting = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            // The TLS alert `unknown_ca`.
            drop(stream.write_all(&[21, 3, 3, 0, 2, 2, 48]));
            drop(stream.read_to_end(&mut Vec::new()));
        }
    });
    rejecting
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_tls_error_at_a_members_second_url_counts_unless_it_is_shared() {
    for is_shared in [false, true] {
        let rejecting = reject_handshakes();
        let urls = format!("https://{}:1,https://{rejecting}", rejecting.ip());
        let mut first = builder().name("a");
        if is_shared {
            first = first.flag("advertise-client-urls", format!("https://{rejecting}"));
        }
        let hidden = builder().name("b").flag("advertise-client-urls", urls);
        let servers = Server::start_cluster([first, hidden]).unwrap();
        for server in &servers {
            server.wait_ready(TIMEOUT).unwrap();
        }
        let ctl = Ctl::at(&format!("http://{}", endpoint(&servers[0])));
        let text = ctl.run(&["doctor"]).out;
        assert!(text.contains("Member b could not be checked"), "{text}");
        assert_eq!(
            text.contains("a CA that this member trusts"),
            !is_shared,
            "{text}"
        );
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn members_behind_a_tls_error_may_have_a_quorum() {
    let rejecting = reject_handshakes();
    let ctl = Ctl::at(&format!("http://{},https://{rejecting}", serve_metrics(0)));
    let text = ctl.run(&["doctor", "--command-timeout=3s"]).out;
    assert!(
        text.starts_with("BAD   A TLS handshake") && !text.contains("quorum"),
        "{text}"
    );
    assert!(
        text.matches("failed to read metrics").count() == 1,
        "{text}"
    );
}
