use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::relay;

/// A connection whose other end is returned, too.
async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (one, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    (one.unwrap(), accepted.unwrap().0)
}

/// Bytes that show when one is missing or doubled.
fn bytes(length: usize, seed: usize) -> Vec<u8> {
    let byte = |at: usize| u8::try_from((at * 31 + at / 251 + seed) % 256).unwrap();
    (0..length).map(byte).collect()
}

#[tokio::test]
async fn both_connections_use_tcp_keepalive() {
    use std::os::fd::AsFd as _;

    let (mut client, near) = pair().await;
    let (far, mut member) = pair().await;
    let sockets = [&near, &far].map(|stream| stream.as_fd().try_clone_to_owned().unwrap());
    drop(tokio::spawn(relay(near, far)));
    client.write_u8(1).await.unwrap();
    member.read_u8().await.unwrap();
    for socket in sockets {
        let socket = tokio::net::TcpSocket::from_std_stream(socket.into());
        assert!(socket.keepalive().unwrap());
    }
}

#[tokio::test]
async fn messages_of_any_size_arrive_whole_both_ways_and_the_end_is_passed_on() {
    let (mut client, near) = pair().await;
    let (far, mut member) = pair().await;
    let relaying = tokio::spawn(relay(near, far));
    for length in [1, 100, 16 << 10, (16 << 10) + 1, 70_000, 5 << 20, 3] {
        for swap in [false, true] {
            let (from, to) = if swap {
                (&mut member, &mut client)
            } else {
                (&mut client, &mut member)
            };
            let sent = bytes(length, usize::from(swap));
            let mut received = vec![0; length];
            let (written, read) = tokio::join!(from.write_all(&sent), to.read_exact(&mut received));
            written.unwrap();
            read.unwrap();
            assert!(received == sent, "{length}");
        }
    }
    client.shutdown().await.unwrap();
    assert_eq!(member.read(&mut [0]).await.unwrap(), 0);
    // The member may still answer.
    member.write_all(b"late").await.unwrap();
    drop(member);
    let mut late = Vec::new();
    client.read_to_end(&mut late).await.unwrap();
    assert_eq!(late, b"late");
    relaying.await.unwrap().unwrap();
}
