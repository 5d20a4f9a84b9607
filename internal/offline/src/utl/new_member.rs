//! The flags that describe the member that a restore creates, and how to start it afterwards.
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Error, Result};
use clap::Args;
use serde_json::json;
use varve_settings::flags::Flags;
use varve_settings::identity::{self, DEFAULT_INITIAL_CLUSTER};
use varve_settings::sources::{self, Request};
use varve_settings::{Environment, certs_dir, parse_engine};
use varve_state::recover::{self, BuildError, Built, Bump, ClusterId, NewCluster, Source};
use varve_state::{Identity, InitialCluster, MemberPlace};
use varve_syntax::{Url, shell};
use varve_vfs::{DynFs, owner};

use crate::console::Console;

/// A restore cannot know the flags that it was not given.
const START: &str = "keep the member's other flags, such as those for listening, TLS and --archive (which can need a new URL \
    after a new token or an explicit --bump-revision), and start it with: varve";

#[derive(Args, Debug)]
pub(super) struct NewMember {
    /// Name of this member [default: default]
    #[arg(long)]
    name: Option<String>,
    #[arg(
        long,
        value_name = "NAME=URL,...",
        help = "Members of the new cluster, with their peer URLs [default: default=http://localhost:2380; with --certs-dir or \
                --config-file, this member alone]"
    )]
    initial_cluster: Option<String>,
    /// Token of the new cluster [default: etcd-cluster]
    #[arg(long, value_name = "TOKEN")]
    initial_cluster_token: Option<String>,
    #[arg(
        long,
        value_name = "URL,...",
        help = "Peer URLs of this member [default: http://localhost:2380]"
    )]
    initial_advertise_peer_urls: Option<String>,
    /// WAL directory to create [default: member/wal in the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Storage engine of the new database: btree or lsm [default: btree]
    #[arg(long, value_name = "ENGINE")]
    backend: Option<String>,
    /// The server's --certs-dir, from which the member's name is derived
    #[arg(long, value_name = "DIR")]
    certs_dir: Option<String>,
    /// The server's --advertise-host, from which the member's peer URL is derived
    #[arg(long, value_name = "HOST[:PORT]")]
    advertise_host: Option<String>,
    /// The server's configuration file. This command's other flags override its keys
    #[arg(long, value_name = "FILE")]
    config_file: Option<String>,
}

/// The member to create, as the server would derive it from the same flags.
pub(super) struct Destination {
    pub(super) fs: DynFs,
    place: MemberPlace,
    pub(super) new: NewCluster,
    cluster: InitialCluster,
    flags: Flags,
    member: identity::Identity,
    /// How to start the member.
    start: String,
}

impl NewMember {
    /// # Errors
    /// The flags do not describe a cluster that this member belongs to.
    pub(super) fn destination(&self, data_dir: Option<&Path>, bump: Bump) -> Result<Destination> {
        let mut flags = self.flags(data_dir)?;
        let file = self.config_file.as_ref();
        let default_host = file.and_then(|_| Environment::of_process().default_host);
        let mut member = identity::derive(&mut flags, default_host);
        // Unlike the server's, these paths need not be UTF-8.
        member.data_dir = data_dir.map_or(member.data_dir, Path::to_owned);
        member.wal_dir = self.wal_dir.clone().or(member.wal_dir);

        let has_own_flags = file.is_some() || self.shorthands().iter().any(|it| it.1.is_some());
        let listed = flags.initial_cluster.as_deref();
        let cluster = match listed.filter(|text| !text.is_empty()) {
            None if has_own_flags => InitialCluster::single(&member.name, &member.peer_urls),
            // As in etcdutl, so that a forgotten --initial-cluster is an error and not a cluster of one.
            _ => InitialCluster::parse(listed.unwrap_or(DEFAULT_INITIAL_CLUSTER))
                .map_err(Error::msg)?,
        };
        let mut identity = (cluster.verify(&member.name, &member.peer_urls))
            .and_then(|()| Identity::new(&member.name, &cluster, &flags.initial_cluster_token()))
            .map_err(Error::msg)?;
        if self.initial_cluster_token.is_none() {
            identity.keep_token();
        }
        let engine = flags.backend.as_deref().map(parse_engine).transpose()?;
        let mut new = NewCluster::new(identity, ClusterId::Derived, SystemTime::now());
        (new.bump, new.engine) = (bump, engine.unwrap_or(new.engine));
        Ok(Destination {
            fs: owner::preserving_fs(),
            place: MemberPlace::new(member.data_dir.clone(), member.wal_dir.as_deref()),
            start: self.start(&member.data_dir, data_dir.is_some()),
            new,
            cluster,
            flags,
            member,
        })
    }

    fn flags(&self, data_dir: Option<&Path>) -> Result<Flags> {
        let mut flags = Flags::default();
        if let Some(file) = &self.config_file
            && let Request::Run(read, _) =
                sources::read(&[format!("--config-file={file}")], &Environment::default())?
        {
            flags = *read;
        }
        for (name, text) in self.texts().into_iter().chain(self.shorthands()) {
            if let Some(text) = text {
                let stored = flags.set(name, text);
                stored.map_err(|cause| Error::msg(format!("invalid --{name}: {cause}")))?;
            }
        }
        if let Some(dir) = data_dir {
            flags.data_dir = Some(dir.display().to_string());
        }
        certs_dir::expand(&mut flags).map_err(Error::msg)?;
        Ok(flags)
    }

    fn start(&self, data_dir: &Path, is_typed: bool) -> String {
        let word = |(name, text): (&'static str, Option<&str>)| {
            (name, text.map(|text| shell::word(text.as_bytes())))
        };
        // The default depends on --name, so the member's usual flags could select another, empty directory.
        let is_needed = is_typed || self.config_file.is_none();
        let dirs = [
            ("data-dir", is_needed.then_some(data_dir)),
            ("wal-dir", self.wal_dir.as_deref()),
        ];
        let texts = self.texts().into_iter();
        let Some(file) = &self.config_file else {
            let dirs = dirs.map(|(name, dir)| (name, dir.map(shell::path)));
            let flags = shell::flags(
                dirs.into_iter()
                    .chain(texts.chain(self.shorthands()).map(word)),
            );
            return format!("{START} {flags}");
        };
        // With a file, the server ignores etcd's flags. A JSON string is valid YAML.
        let dirs = dirs.map(|(key, dir)| (key, dir.map(Path::to_string_lossy)));
        let keys = dirs
            .into_iter()
            .chain(texts.map(|(key, text)| (key, text.map(Into::into))));
        let keys: Vec<_> = keys
            .filter_map(|(key, value)| Some(format!("{key}: {}", json!(value?))))
            .collect();
        let flags = [("config-file", Some(file.as_str()))].into_iter();
        let flags = shell::flags(flags.chain(self.shorthands()).map(word));
        let start = format!("{START} {flags}");
        if keys.is_empty() {
            return start;
        }
        format!(
            "set {} in the configuration file, and {start}",
            keys.join(", ")
        )
    }

    /// The flags that a configuration file has keys for.
    fn texts(&self) -> [(&'static str, Option<&str>); 5] {
        let peer_urls = &self.initial_advertise_peer_urls;
        [
            ("name", &self.name),
            ("initial-advertise-peer-urls", peer_urls),
            ("initial-cluster", &self.initial_cluster),
            ("initial-cluster-token", &self.initial_cluster_token),
            ("backend", &self.backend),
        ]
        .map(|(name, text)| (name, text.as_deref()))
    }

    fn shorthands(&self) -> [(&'static str, Option<&str>); 2] {
        [
            ("certs-dir", self.certs_dir.as_deref()),
            ("advertise-host", self.advertise_host.as_deref()),
        ]
    }
}

impl Destination {
    /// The `archive-key-file` in the member's configuration file.
    pub(super) fn archive_key_file(&self) -> Option<&Path> {
        let file = self.flags.archive_key_file.as_deref();
        file.filter(|file| !file.is_empty()).map(Path::new)
    }

    pub(super) fn data_dir(&self) -> &Path {
        &self.member.data_dir
    }

    pub(super) fn check_is_empty(&self) -> Result<()> {
        Ok(self.place.check_is_empty(&self.fs)?)
    }

    pub(super) fn restore(
        &self,
        source: Source,
        progress: &mut dyn FnMut(u64),
    ) -> Result<Built, BuildError> {
        recover::restore(&self.fs, source, &self.place, &self.new, progress)
    }

    /// Prints the new revision, and what to do next. `same` tells the other members how to select the same data.
    pub(super) fn report(
        &self,
        built: &Built,
        same: &str,
        console: &mut Console<'_>,
    ) -> Result<()> {
        let (revision, bump) = (built.revision, built.bump());
        if bump > 0 {
            console.note(&format_args!(
                "the new cluster continues at revision {revision} (--bump-revision {bump}); earlier ones are compacted"
            ))?;
        }
        let members = self.cluster.to_string();
        let members = varve_syntax::escape(&members);
        if self.cluster.len() > 1 {
            console.note(&format_args!(
                "restore the other members {same} --bump-revision {bump}"
            ))?;
            console.note(&format_args!(
                "the new cluster has {} members, each of which needs this restore: {members}",
                self.cluster.len()
            ))?;
        } else {
            let urls: Vec<_> = self.member.client_urls.iter().map(Url::to_string).collect();
            let url = match self.flags.advertise_client_urls {
                Some(_) => shell::word(urls.join(",").as_bytes()),
                None => "CLIENT_URL".to_owned(),
            };
            console.note(&format_args!("the new cluster has one member: {members}"))?;
            console.note(&format_args!(
                "do not restore other members; start them empty, with --join {url}"
            ))?;
        }
        if self.data_dir().metadata().is_ok_and(|dir| dir.uid() == 0) {
            console.note(&"the new files belong to root; if the member runs as another user, chown -R its data and WAL directories")?;
        }
        console.note(&self.start)
    }
}
