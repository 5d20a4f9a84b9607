//! Server names (SNI) that Go accepts and rustls does not. rustls cannot send them, so the client is OpenSSL.
use std::process::Command;

use tokio::net::TcpListener;
use varve_testkit::{Process, TIMEOUT};

use crate::pki::Identity;

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_client_with_an_invalid_server_name_is_authenticated_as_usual() {
    let (trusted, untrusted) = (Identity::root("trusted"), Identity::root("untrusted"));
    let server = trusted.trusting(&trusted.pem).server(&[]).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    for options in [
        "-servername localhost:2379 -tls1_2",
        "-servername [::1]:2379 -tls1_3",
        // The server lacks X448, and requests a second ClientHello.
        "-servername 127.0.0.1:2379 -tls1_3 -groups X448:P-256",
        "-servername localhost -tls1_3 -groups X448:P-256",
    ] {
        for (identity, expected) in [(&trusted, Some("trusted")), (&untrusted, None)] {
            let mut command = Command::new("openssl");
            command
                .current_dir(identity.path(""))
                .args([
                    "s_client", "-quiet", "-cert", "cert", "-key", "key", "-connect", &address,
                ])
                .args(options.split(' '));
            let _client = Process::spawn(&mut command, identity.path("log")).unwrap();
            let accept = async {
                server
                    .accept(listener.accept().await.unwrap().0, None)
                    .await
            };
            let accepted = tokio::time::timeout(TIMEOUT, accept).await.unwrap();
            let name = accepted.map(|stream| server.common_name(&stream).unwrap());
            assert_eq!(name.as_deref().ok(), expected, "{options}: {name:?}");
        }
    }
}
