//! One member of a comparison: its process, and a client for it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use varve_testkit::{
    CLIENT_PORT, HttpRequest, PEER_PORT, Process, member_args, try_loopback_address,
};

use super::response::Response;
use crate::grpc::{Call, Channel};
use crate::programs::{Server, Version};
use crate::requests::{Body, MAX_REQUEST_BYTES, MAX_TXN_OPS, PASSWORDS, Request, User, schema};

/// The deadline for anything that must happen. It is long because the machine may be overloaded.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);
/// How long a stream that may never respond is read.
const GLANCE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Node {
    pub(super) name: &'static str,
    pub(super) data: PathBuf,
    pub(super) server: Server,
    pub(super) initial_cluster: String,
    ip: Ipv4Addr,
    log: PathBuf,
    process: Option<Process>,
    channel: Option<Channel>,
    /// `None` if the user cannot log in, or need not.
    tokens: BTreeMap<User, Option<String>>,
}

impl Node {
    /// Describes the only member of a cluster. Its data and its log will be in `dir`.
    pub(super) fn new(name: &'static str, server: &Server, dir: &Path) -> Result<Self> {
        let ip = try_loopback_address()?;
        Ok(Self {
            name,
            data: dir.join("mnt").join(name),
            server: server.clone(),
            initial_cluster: format!("{name}=http://{ip}:{PEER_PORT}"),
            ip,
            log: dir.join(format!("{name}.log")),
            process: None,
            channel: None,
            tokens: BTreeMap::new(),
        })
    }

    fn address(&self) -> SocketAddr {
        (self.ip, CLIENT_PORT).into()
    }

    /// Starts the process. Varve emulates the release of `etcd`.
    pub(super) fn launch(&mut self, etcd: Version) -> Result<()> {
        let (client, peer) = (
            format!("http://{}", self.address()),
            format!("http://{}:{PEER_PORT}", self.ip),
        );
        let mut command = Command::new(&self.server.path);
        command
            .args(member_args(self.name, &self.data, &client, &peer))
            .arg(format!("--initial-cluster={}", self.initial_cluster))
            .arg(format!("--max-request-bytes={MAX_REQUEST_BYTES}"))
            .arg(format!("--max-txn-ops={MAX_TXN_OPS}"))
            .args([
                "--bcrypt-cost=4",
                "--strict-reconfig-check=false",
                "--logger=zap",
            ])
            .args((etcd < [3, 6, 0]).then_some("--enable-v2"))
            .args(
                (!self.server.is_etcd).then(|| format!("--compat-version={}.{}", etcd[0], etcd[1])),
            );
        self.process = Some(Process::spawn(&mut command, &self.log)?);
        self.channel = None;
        self.log_out();
        Ok(())
    }

    pub(super) fn process(&mut self) -> Result<&mut Process> {
        self.process.as_mut().context("the member was not started")
    }

    /// Whether the member responds to a linearizable read, even with an error about authentication or an alarm.
    pub(super) fn serves(&mut self) -> Result<bool> {
        if self.channel.is_none() {
            self.channel = Channel::connect(self.address()).ok();
        }
        let read = Request {
            user: User::Anonymous,
            ..Request::new("Range", &json!({"key": "AA=="}))?
        };
        let serves = self.channel.is_some() && !self.send(&read)?.is_unavailable();
        if !serves {
            self.channel = None;
        }
        Ok(serves)
    }

    pub(super) fn has_version(&self, [major, minor, _]: Version) -> bool {
        let response = HttpRequest::get("/version").send(self.address());
        response.is_ok_and(|response| {
            response
                .text()
                .contains(&format!(r#""etcdcluster":"{major}.{minor}."#))
        })
    }

    /// Returns once the member has applied all acknowledged writes. Permissions are checked after that.
    pub(super) fn catch_up(&mut self) -> Result<()> {
        self.serves().map(drop)
    }

    /// Calls a method as root.
    pub(super) fn call(&mut self, method: &str, message: &Value) -> Result<Response> {
        self.send(&Request::new(method, message)?)
    }

    pub(super) fn send(&mut self, request: &Request) -> Result<Response> {
        let http = match &request.body {
            Body::Grpc { method, .. } => {
                let timeout = if method == "Observe" {
                    GLANCE
                } else {
                    DEADLINE
                };
                let received = self.start(request, false)?.wait(timeout, |_| false);
                return Response::from_grpc(method, &received);
            }
            Body::Json { method, text } => {
                let http =
                    HttpRequest::new("POST", &schema::gateway_path(&schema::method(method)?))
                        .body(text.clone());
                match self.token(request.user)? {
                    Some(token) => http.header("Authorization", &token),
                    None => http,
                }
            }
            Body::V2 {
                method,
                target,
                form,
            } => HttpRequest::new(method, target).form(form),
        };
        Ok(Response::from_http(
            http.timeout(DEADLINE).send(self.address()),
        ))
    }

    pub(super) fn start(&mut self, request: &Request, stays_open: bool) -> Result<Call> {
        let Body::Grpc { method, messages } = &request.body else {
            bail!("{} needs gRPC", request.method());
        };
        let messages = messages
            .iter()
            .map(|message| BASE64_STANDARD.decode(message));
        let (path, token) = (
            schema::grpc_path(&schema::method(method)?),
            self.token(request.user)?,
        );
        let channel = self
            .channel
            .as_ref()
            .context("the member is not connected")?;
        channel.start(
            &path,
            token.as_deref(),
            &messages.collect::<Result<Vec<_>, _>>()?,
            stays_open,
        )
    }

    pub(super) fn log_out(&mut self) {
        self.tokens.clear();
    }

    fn token(&mut self, user: User) -> Result<Option<String>> {
        let Some(name) = user.name() else {
            return Ok(None);
        };
        if !self.tokens.contains_key(&user) {
            let mut token = None;
            for password in PASSWORDS {
                if token.is_none() {
                    let login =
                        Request::new("Authenticate", &json!({"name": name, "password": password}))?;
                    let response = self.send(&Request {
                        user: User::Anonymous,
                        ..login
                    })?;
                    token = response.body["token"].as_str().map(str::to_owned);
                }
            }
            self.tokens.insert(user, token);
        }
        Ok(self.tokens[&user].clone())
    }
}
