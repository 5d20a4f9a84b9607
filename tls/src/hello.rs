//! The start of a server's handshake, in which each ClientHello passes through [`sni::hide`] before rustls reads it.
use std::io;
use std::sync::Arc;

use rustls::{HandshakeKind, ServerConfig, ServerConnection};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::sni;

const HEADER_BYTES: usize = 5;
const MAX_RECORD_BYTES: u16 = 1 << 14;
const CHANGE_CIPHER_SPEC: u8 = 20;
const HANDSHAKE: u8 = 22;

/// Runs a handshake. `configure` is told whether the server name is hidden.
pub(super) async fn accept<S>(
    mut stream: S,
    configure: impl FnOnce(bool) -> Arc<ServerConfig>,
) -> io::Result<TlsStream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut record = read_record(&mut stream).await?;
    let is_hidden = sni::hide(&mut record[HEADER_BYTES..]);
    let config = configure(is_hidden);
    let mut connection =
        Box::new(ServerConnection::new(Arc::clone(&config)).map_err(io::Error::other)?);
    respond(&mut connection, record, &mut stream).await?;
    if is_hidden && connection.handshake_kind() == Some(HandshakeKind::FullWithHelloRetryRequest) {
        let mut record = read_record(&mut stream).await?;
        if record[0] == CHANGE_CIPHER_SPEC {
            respond(&mut connection, record, &mut stream).await?;
            record = read_record(&mut stream).await?;
        }
        if !sni::hide(&mut record[HEADER_BYTES..]) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the client did not repeat its ClientHello",
            ));
        }
        respond(&mut connection, record, &mut stream).await?;
    }
    TlsAcceptor::from(config)
        .accept_with(stream, |new| *new = *connection)
        .await
}

/// Reads one handshake record. Of anything else it reads only the header, and leaves the verdict to rustls.
async fn read_record(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut header = [0; HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    let mut record = header.to_vec();
    if let [HANDSHAKE | CHANGE_CIPHER_SPEC, 3, _, length @ ..] = header
        && let length @ ..=MAX_RECORD_BYTES = u16::from_be_bytes(length)
    {
        record.resize(HEADER_BYTES + usize::from(length), 0);
        stream.read_exact(&mut record[HEADER_BYTES..]).await?;
    }
    Ok(record)
}

/// Passes a record to rustls, and sends its response or alert.
async fn respond(
    connection: &mut ServerConnection,
    record: Vec<u8>,
    stream: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut unread = record.as_slice();
    while !unread.is_empty() && connection.read_tls(&mut unread)? > 0 {}
    let processed = connection.process_new_packets();
    let mut response = Vec::new();
    while connection.wants_write() {
        connection.write_tls(&mut response)?;
    }
    let sent = stream.write_all(&response).await.and(stream.flush().await);
    processed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    sent
}
