//! The receiver's end of a stream: dials, decodes, hands over, and begins again when it breaks.
use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use http::{Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use varve_proto::raftpb::{Message, MessageType};

use super::{StreamKind, StreamWriter};
use crate::peer::Hex;
use crate::peer::body::{PeerBody, empty};
use crate::peer::client::{
    Driver, PeerClient, address, failed, first_request_failed, read_answer, timed_out,
};
use crate::peer::codec::{AppendDecoder, Frame, MessageDecoder};
use crate::peer::error::PeerError;
use crate::peer::headers::{
    CLUSTER_ID_MISMATCH, INCOMPATIBLE_VERSION, Identity, SERVER_VERSION, text,
};
use crate::peer::host::ReceiveError;
use crate::peer::link::Link;
use crate::peer::metrics::count;
use crate::peer::url::PeerUrl;
use crate::peer::version::Release;

/// The pause between dials just after a stream was lost.
const FAST_REDIAL: std::time::Duration = std::time::Duration::from_millis(5);

/// Whether nothing listens at the address. Closing a Unix listener also removes its path.
fn is_refused(error: &PeerError) -> bool {
    use std::io::ErrorKind::{ConnectionRefused, NotFound};
    matches!(error, PeerError::Dial { source, .. } if matches!(source.kind(), ConnectionRefused | NotFound))
}

/// Keeps one stream from a member open, for ever. Its task is aborted when the member goes.
pub(crate) struct StreamReader {
    pub(crate) kind: StreamKind,
    /// The stream of the same kind in the other direction.
    pub(crate) opposite: Arc<StreamWriter>,
    pub(crate) link: Arc<Link>,
    pub(crate) client: PeerClient,
    pub(crate) identity: Arc<Identity>,
}

/// A stream that was opened.
struct Open {
    url: PeerUrl,
    body: Incoming,
    drive: Drive,
    decoder: Decoder,
}

enum Decoder {
    Append(AppendDecoder),
    Message(MessageDecoder),
}

impl Decoder {
    fn push(&mut self, piece: Bytes) {
        match self {
            Self::Append(decoder) => decoder.push(piece),
            Self::Message(decoder) => decoder.push(piece),
        }
    }

    fn decode(&mut self) -> Result<Option<Frame>, PeerError> {
        Ok(match self {
            Self::Append(decoder) => decoder.decode()?,
            Self::Message(decoder) => decoder.decode()?,
        })
    }
}

impl StreamReader {
    /// Runs until it is aborted.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut draining = JoinSet::new();
        // Set from the loss of a stream until the peer is reached again or reported as down.
        let mut lost_at: Option<Instant> = None;
        loop {
            let began = Instant::now();
            let mut pause = self.link.timings.redial;
            match self.dial().await {
                Ok(open) => {
                    self.link.activate();
                    tracing::info!(
                        stream_reader_type = %self.kind,
                        local_member_id = %Hex(self.link.local_id),
                        remote_peer_id = %Hex(self.link.id),
                        "established TCP streaming connection with remote peer"
                    );
                    if let Some(silent) = self.read(open).await {
                        // The peer has probably given up on our stream too. Until it redials, messages are posted.
                        self.opposite.close();
                        draining.shutdown().await;
                        draining.spawn(Arc::clone(&self).drain(silent));
                    }
                    // Both streams report, because a late message on the other one would cancel the failover.
                    lost_at = Some(Instant::now());
                }
                // A matter of releases, not of health.
                Err(PeerError::UnsupportedStream) => {}
                Err(error) => {
                    let what = format_args!("dial {}", self.kind);
                    self.link.status.deactivate(what, &error);
                    // If the peer's own connections are still open, only a proxy in front of it is down.
                    let is_gone = self.link.inbound_streams.load(Ordering::Relaxed) == 0;
                    if is_refused(&error) && is_gone && lost_at.take().is_some() {
                        self.link.report_down();
                    } else if lost_at.is_some_and(|at| at.elapsed() < pause) {
                        // A dying process may close its listener slightly after its connections.
                        pause = pause.min(FAST_REDIAL);
                    }
                }
            }
            tokio::time::sleep_until(began + pause).await;
        }
    }

    async fn dial(&self) -> Result<Open, PeerError> {
        let url = self.link.picker.pick();
        let opened = self.open(&url).await;
        if let Err(error) = &opened {
            self.link.picker.unreachable(&url);
            if matches!(error, PeerError::Removed) {
                self.link.removed_from_cluster();
            }
        }
        opened
    }

    async fn open(&self, url: &PeerUrl) -> Result<Open, PeerError> {
        let (sender, driver) = self.client.open_stream(url).await?;
        let limit = self.link.timings.read;
        let opened = timeout(limit, self.request(url, sender, driver)).await;
        opened.map_err(|_| timed_out(url, limit))?
    }

    async fn request(
        &self,
        url: &PeerUrl,
        mut sender: SendRequest<PeerBody>,
        driver: Driver,
    ) -> Result<Open, PeerError> {
        let path = format!("{}/{}", self.kind.endpoint(), Hex(self.link.local_id));
        let mut request = self.identity.get(&path, self.link.id, empty());
        address(url, &mut request);
        let mut drive = Drive::new(driver);
        let response = drive
            .beside(sender.send_request(request))
            .await
            .map_err(|source| first_request_failed(url, source))?;
        self.check_release(&response)?;
        if response.status() == StatusCode::OK {
            return Ok(Open {
                url: url.clone(),
                body: response.into_body(),
                drive,
                decoder: match self.kind {
                    StreamKind::Append => {
                        Decoder::Append(AppendDecoder::new(self.link.local_id, self.link.id))
                    }
                    StreamKind::Message => Decoder::Message(MessageDecoder::default()),
                },
            });
        }
        let answer = drive.beside(read_answer(url, response)).await?;
        Err(self.refusal(url, &answer))
    }

    /// A version that cannot be read is as one that is too old: this member only does without the stream.
    fn check_release(&self, response: &Response<Incoming>) -> Result<(), PeerError> {
        let header = text(response.headers(), &SERVER_VERSION);
        match Release::of_header(header) {
            Some(release) if release >= self.identity.release || release.has_streams() => Ok(()),
            _ => Err(PeerError::UnsupportedStream),
        }
    }

    fn refusal(&self, url: &PeerUrl, answer: &Response<Bytes>) -> PeerError {
        let body = String::from_utf8_lossy(answer.body());
        let said = body.trim_end_matches('\n');
        match answer.status() {
            StatusCode::GONE => PeerError::Removed,
            StatusCode::NOT_FOUND => PeerError::NotFound {
                peer: self.link.id,
                local: self.link.local_id,
            },
            StatusCode::PRECONDITION_FAILED if said == INCOMPATIBLE_VERSION => {
                tracing::warn!(
                    local_member_id = %Hex(self.link.local_id),
                    remote_peer_id = %Hex(self.link.id),
                    error = INCOMPATIBLE_VERSION,
                    "request sent was ignored by remote peer due to server version incompatibility"
                );
                PeerError::IncompatibleVersion
            }
            StatusCode::PRECONDITION_FAILED if said == CLUSTER_ID_MISMATCH => {
                tracing::warn!(
                    local_member_id = %Hex(self.link.local_id),
                    local_member_cluster_id = %Hex(self.identity.cluster_id),
                    remote_peer_id = %Hex(self.link.id),
                    // Start scripts, such as Bitnami's, wait for this field of etcd's line.
                    error = CLUSTER_ID_MISMATCH,
                    "request sent was ignored by remote peer due to cluster ID mismatch"
                );
                PeerError::ClusterIdMismatch
            }
            status => PeerError::Status {
                url: url.to_string(),
                status,
                body: said.to_owned(),
            },
        }
    }

    /// Delivers messages until the stream fails. Returns it if it only timed out.
    async fn read(&self, mut open: Open) -> Option<Open> {
        let error = match self.decode(&mut open).await {
            Ok(never) => match never {},
            Err(error) => error,
        };
        tracing::warn!(
            stream_reader_type = %self.kind,
            local_member_id = %Hex(self.link.local_id),
            remote_peer_id = %Hex(self.link.id),
            %error,
            "lost TCP streaming connection with remote peer"
        );
        // Ended in order, it will be there again in a moment.
        if !matches!(error, PeerError::Ended) {
            let what = format_args!("read {}", self.kind);
            self.link.status.deactivate(what, &error);
        }
        matches!(error, PeerError::Timeout { .. }).then_some(open)
    }

    /// Gives a silent stream another read timeout while it is being replaced. Closing it would discard the proposals that
    /// TCP still holds, although their clients are waiting.
    async fn drain(self: Arc<Self>, mut open: Open) {
        let Err(error) = self.decode(&mut open).await;
        tracing::debug!(%error, "closed a replaced stream");
    }

    async fn decode(&self, open: &mut Open) -> Result<std::convert::Infallible, PeerError> {
        let (limit, decoder) = (self.link.timings.read, &mut open.decoder);
        let mut silence = pin!(sleep(limit));
        loop {
            let frame = tokio::select! {
                biased;
                frame = open.drive.beside(open.body.frame()) => frame,
                // After this process was paused, the connection needs another poll to deliver what has arrived.
                () = async { silence.as_mut().await; tokio::task::yield_now().await; } => return Err(timed_out(&open.url, limit)),
            };
            if let Some(deadline) = Instant::now().checked_add(limit) {
                silence.as_mut().reset(deadline);
            }
            let piece = match frame {
                None => return Err(PeerError::Ended),
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                Some(Err(source)) => return Err(failed(&open.url, source)),
            };
            count(&self.link.counters.received_bytes, piece.len());
            decoder.push(piece);
            while let Some(frame) = decoder.decode()? {
                if let Frame::Message(message) = frame {
                    self.hand_over(*message);
                }
            }
        }
    }

    fn hand_over(&self, message: Message) {
        let kind = message.r#type;
        if kind == i32::from(MessageType::MsgApp) {
            count(&self.link.counters.received_appends, 1);
        }
        let Err(error) = self.link.receive(message) else {
            return;
        };
        if error == ReceiveError::Busy {
            count(&self.link.counters.received_failures, 1);
            tracing::warn!(
                message_type = kind,
                local_member_id = %Hex(self.link.local_id),
                from = %Hex(self.link.id),
                "dropped internal Raft message since receiving buffer is full (overloaded network)"
            );
        } else {
            tracing::warn!(
                local_member_id = %Hex(self.link.local_id),
                from = %Hex(self.link.id),
                %error,
                "failed to process Raft message"
            );
        }
    }
}

/// What drives a connection, until it has nothing more to bring.
struct Drive(Option<Pin<Box<Driver>>>);

impl Drive {
    fn new(driver: Driver) -> Self {
        Self(Some(Box::pin(driver)))
    }

    /// Drives the connection until what is waited for on it is there. One task does both, so that a
    /// message wakes nobody else on its way.
    async fn beside<F: Future>(&mut self, wanted: F) -> F::Output {
        let mut wanted = pin!(wanted);
        if let Some(driver) = &mut self.0 {
            let ended = tokio::select! {
                biased;
                done = wanted.as_mut() => return done,
                ended = driver.as_mut() => ended,
            };
            self.0 = None;
            if let Err(error) = ended {
                tracing::debug!(%error, "stream connection closed");
            }
        }
        // Either it is there already, or it fails.
        wanted.await
    }
}
