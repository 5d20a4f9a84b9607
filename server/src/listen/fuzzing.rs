//! A client URL without a member behind it, for connections of any bytes: what the fuzz target `http` calls.

use std::future::ready;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use varve_proto::rpc::Status;
use varve_raftnode::ClusterProgress;
use varve_rpc::{
    ConnOptions, EncodedMessage, Endpoint, Peer, Reply, RequestCtx, RequestStream, ResponseSink,
    Services, Stream,
};

use super::gateway::Gateway;
use super::http::{HttpListener, Listener, Operations, Probe};
use crate::config::{Config, Environment, Parsed};
use crate::observe::metrics::{Metrics, Sample};

/// Most bytes on their way in either direction.
const BUFFER_BYTES: usize = 1 << 16;
/// Turns that the server gets to answer what it has read.
const TURNS: usize = 64;

/// Serves `input` as a connection of HTTP/1 or 2, and lets the client go once there is nothing more to answer.
pub fn connection(input: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let Ok(runtime) = runtime else { return };
    runtime.block_on(async {
        let (mut client, server) = tokio::io::duplex(BUFFER_BYTES);
        let (_stop, stop) = watch::channel(false);
        let endpoint = Arc::clone(&ENDPOINT);
        let serving =
            tokio::spawn(endpoint.serve_connection(Stream::other(server), Peer::default(), stop));
        let (mut answers, mut requests) = tokio::io::split(&mut client);
        let asking = async {
            // The server may have hung up.
            drop(requests.write_all(input).await);
            for _ in 0..TURNS {
                tokio::task::yield_now().await;
            }
        };
        let mut answer = Vec::new();
        tokio::select! {
            () = asking => {}
            _ = answers.read_to_end(&mut answer) => {}
        }
        drop(client);
        if let Err(error) = serving.await {
            std::panic::resume_unwind(error.into_panic());
        }
    });
}

static ENDPOINT: LazyLock<Arc<Endpoint<Nobody>>> = LazyLock::new(|| {
    let Ok(Parsed::Run(run)) = Config::parse(&[], &Environment::default()) else {
        unreachable!("the defaults are a configuration");
    };
    let config = run.config;
    let services = Arc::new(Nobody);
    let options = ConnOptions::default();
    let gateway = Gateway::new(
        Arc::clone(&services),
        config.compat,
        options.max_receive_bytes,
        Arc::clone(&options.budget),
    );
    let metrics = Arc::new(Metrics::new(&config));
    let operations = Arc::new(Operations::new(Arc::clone(&services), metrics, &config));
    let listener = HttpListener::new(operations, Listener::Client);
    let listener = listener.with_gateway(Some(Arc::new(gateway)));
    Endpoint::new(services, Arc::new(listener), options)
});

/// Answers every call with an empty message.
#[derive(Debug)]
struct Nobody;

impl Services for Nobody {
    async fn unary(&self, _: RequestCtx, _: Bytes) -> Result<Reply, Status> {
        Ok(empty().into())
    }

    async fn streaming(
        self: Arc<Self>,
        _: RequestCtx,
        mut requests: RequestStream,
        responses: ResponseSink,
    ) -> Result<(), Status> {
        while let Some(request) = requests.next().await {
            request?;
            responses.send(empty()).await?;
        }
        Ok(())
    }
}

fn empty() -> EncodedMessage {
    EncodedMessage::encode(&varve_proto::etcdserverpb::PutResponse::default())
}

impl Probe for Nobody {
    fn is_outvoted(&self) -> bool {
        false
    }
    fn alarms(&self) -> Vec<&'static str> {
        Vec::new()
    }
    fn has_leader(&self) -> bool {
        true
    }
    fn is_learner(&self) -> bool {
        false
    }
    fn is_auth_enabled(&self) -> bool {
        true
    }
    fn cluster_version(&self) -> Option<String> {
        None
    }
    async fn storage_version(&self) -> Option<String> {
        None
    }
    fn progress(&self) -> impl Future<Output = Option<ClusterProgress>> + Send {
        ready(None)
    }
    fn sample(&self) -> Sample {
        Sample::default()
    }
    fn read(&self, _: bool) -> impl Future<Output = Result<(), String>> + Send {
        ready(Ok(()))
    }
}
