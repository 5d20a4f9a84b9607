//! The members of a cluster that is to be created: `name=url,name=url2,...`.
//!
//! Read at start-up when there is no log yet; the ids of the cluster and its members are hashes of it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use varve_raftnode::membership::{Member, member_id};
use varve_syntax::Url;

/// Maps member names to their validated, sorted peer URLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialCluster {
    members: BTreeMap<String, Vec<String>>,
}

impl InitialCluster {
    /// Parses the value of `--initial-cluster`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut texts: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for entry in text.split(',').filter(|entry| !entry.is_empty()) {
            let (name, url) = entry.split_once('=').unwrap_or((entry, ""));
            texts.entry(name.to_owned()).or_default().push(url);
        }
        let mut members = BTreeMap::new();
        for (name, urls) in texts {
            let mut urls = urls
                .into_iter()
                .map(Url::parse)
                .collect::<Result<Vec<_>, _>>()?;
            urls.sort();
            members.insert(name, urls.iter().map(Url::to_string).collect());
        }
        Ok(Self { members })
    }

    /// Creates a single-member cluster.
    pub fn single(name: &str, urls: &[Url]) -> Self {
        let urls = urls.iter().map(Url::to_string).collect();
        Self {
            members: BTreeMap::from([(name.to_owned(), urls)]),
        }
    }

    /// Members in order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.members.iter()
    }

    /// The peer URLs of one member.
    pub fn urls(&self, name: &str) -> Option<&[String]> {
        self.members.get(name).map(Vec::as_slice)
    }

    /// Number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there is no member.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the initial members, with IDs derived from their URLs and the cluster token.
    ///
    /// # Errors
    /// Returns an error if two members have the same ID.
    pub fn members(&self, token: &str) -> Result<Vec<Member>, String> {
        let members: Vec<Member> = self
            .iter()
            .map(|(name, urls)| Member {
                id: member_id(urls, token, None),
                peer_urls: urls.clone(),
                name: name.clone(),
                ..Member::default()
            })
            .collect();
        let ids: BTreeSet<u64> = members.iter().map(|m| m.id).collect();
        if ids.len() != members.len() {
            return Err("member exists with identical ID".to_owned());
        }
        if ids.contains(&0) {
            return Err("cannot use 0 as member id".to_owned());
        }
        Ok(members)
    }

    /// Whether two members (or one member twice) use the same URL.
    pub fn has_duplicate_url(&self) -> bool {
        let mut all: Vec<&String> = self.members.values().flatten().collect();
        all.sort();
        all.windows(2).any(|pair| pair[0] == pair[1])
    }

    /// Runs etcd's checks for joining a cluster: the member is listed, and no URL is used twice.
    ///
    /// # Errors
    /// Returns a message that describes the failed check.
    pub fn verify_join(&self, name: &str) -> Result<(), String> {
        if !self.members.contains_key(name) {
            return Err(format!(
                "couldn't find local name {name:?} in the initial cluster configuration"
            ));
        }
        if self.has_duplicate_url() {
            return Err(format!("initial cluster {self} has duplicate url"));
        }
        Ok(())
    }

    /// Runs etcd's checks for bootstrapping a cluster: this member is listed with exactly the
    /// URLs it advertises, and no URL is used twice.
    ///
    /// # Errors
    /// Returns a message that describes the failed check.
    pub fn verify(&self, name: &str, advertised: &[Url]) -> Result<(), String> {
        self.verify_join(name)?;
        let advertised: Vec<String> = advertised.iter().map(Url::to_string).collect();
        let mine = self.urls(name).unwrap_or_default();
        if mine == advertised {
            return Ok(());
        }
        if let Some(missing) = mine.iter().find(|url| !advertised.contains(url)) {
            return Err(format!(
                "--initial-cluster has {name}={missing} but missing from \
                 --initial-advertise-peer-urls={}",
                advertised.join(",")
            ));
        }
        let extra = advertised.into_iter().filter(|url| !mine.contains(url));
        Err(format!(
            "--initial-advertise-peer-urls has {} but missing from --initial-cluster={self}",
            extra.collect::<Vec<_>>().join(",")
        ))
    }
}

/// Takes names and their URLs as they are. Of equal names, the last one counts.
impl FromIterator<(String, Vec<String>)> for InitialCluster {
    fn from_iter<I: IntoIterator<Item = (String, Vec<String>)>>(members: I) -> Self {
        let mut members = BTreeMap::from_iter(members);
        for urls in members.values_mut() {
            urls.sort();
        }
        Self { members }
    }
}

impl fmt::Display for InitialCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut first = true;
        for (name, urls) in &self.members {
            for url in urls {
                if !first {
                    f.write_str(",")?;
                }
                first = false;
                write!(f, "{name}={url}")?;
            }
        }
        Ok(())
    }
}
