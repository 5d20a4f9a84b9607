//! A minimal HTTP/2 client for gRPC messages that the JSON gateway cannot express.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Sends one short message, and waits for the end of the response.
pub(crate) fn send(
    address: SocketAddr,
    path: &str,
    token: Option<&str>,
    message: &[u8],
    timeout: Duration,
) -> Result<()> {
    let authority = address.to_string();
    let headers = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", &authority),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    let mut block = Vec::new();
    for (name, value) in headers
        .into_iter()
        .chain(token.map(|token| ("token", token)))
    {
        // An HPACK literal without indexing.
        block.push(0);
        for text in [name, value] {
            ensure!(text.len() < 127, "the {name} header is too long");
            block.push(u8::try_from(text.len())?);
            block.extend(text.bytes());
        }
    }
    let body = [&[0, 0, 0, 0, u8::try_from(message.len())?], message].concat();
    let mut request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    for (kind, flags, stream, payload) in [
        (SETTINGS, 0, 0, Vec::new()),
        (HEADERS, END_HEADERS, 1, block),
        (DATA, END_STREAM, 1, body),
    ] {
        request.extend(&u32::try_from(payload.len())?.to_be_bytes()[1..]);
        request.extend([kind, flags, 0, 0, 0, stream]);
        request.extend(payload);
    }

    let mut socket = TcpStream::connect_timeout(&address, timeout)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.write_all(&request)?;
    loop {
        let mut header = [0; 9];
        socket.read_exact(&mut header)?;
        let [high, middle, low, kind, flags, ..] = header;
        if kind == HEADERS && flags & END_STREAM != 0 {
            return Ok(());
        }
        let length = u32::from_be_bytes([0, high, middle, low]);
        socket.read_exact(&mut vec![0; usize::try_from(length)?])?;
    }
}
