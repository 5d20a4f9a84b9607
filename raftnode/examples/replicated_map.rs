//! A replicated map: the counterpart of etcd's raftexample.
//!
//! Each process is one member, and reads commands from standard input. The crate's README has a walkthrough.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "this is a command-line program"
)]

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::SystemTime;

use varve_raftnode::{Fatal, NodeConfig, Replica, ReplicaConfig, ReplicatedState};

const USAGE: &str = "usage: replicated_map ID DIRECTORY INITIAL_URL,... [JOIN_URL]";
const COMMANDS: &str = "put KEY VALUE, get KEY, add ID URL, learner ID URL, promote ID, remove ID, transfer ID, members or status";

#[derive(Default)]
struct Map(BTreeMap<String, String>);

impl ReplicatedState for Map {
    /// The key's previous value.
    type Output = serde_json::Result<Option<String>>;

    fn apply(&mut self, command: &[u8]) -> Self::Output {
        let (key, value) = serde_json::from_slice(command)?;
        Ok(self.0.insert(key, value))
    }

    fn snapshot(&self) -> Result<Vec<u8>, Fatal> {
        Ok(serde_json::to_vec(&self.0)?)
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), Fatal> {
        self.0 = serde_json::from_slice(snapshot)?;
        eprintln!("restored {} keys from a snapshot", self.0.len());
        Ok(())
    }
}

fn parse_id(text: &str) -> Result<u64, String> {
    let invalid = |error| format!("failed to parse member ID {text:?}: {error}");
    text.parse().map_err(invalid)
}

/// Executes one command. Any member accepts any command, and forwards it to the leader if necessary.
fn execute(replica: &Replica<Map>, line: &str) -> Result<String, Fatal> {
    let words: Vec<&str> = line.split_whitespace().collect();
    Ok(match words[..] {
        ["put", key, value] => match replica.propose(serde_json::to_vec(&(key, value))?)?? {
            Some(previous) => format!("OK, replaced {previous}"),
            None => "OK".to_owned(),
        },
        ["get", key] => {
            let value = replica.read(|map| map.0.get(key).cloned())?;
            value.unwrap_or_else(|| "(not found)".to_owned())
        }
        ["add", id, url] => {
            replica.add_member(parse_id(id)?, url)?;
            "OK".to_owned()
        }
        ["learner", id, url] => {
            replica.add_learner(parse_id(id)?, url)?;
            "OK".to_owned()
        }
        ["promote", id] => {
            replica.promote_learner(parse_id(id)?)?;
            "OK".to_owned()
        }
        ["transfer", id] => {
            replica.transfer_leader(Some(parse_id(id)?))?;
            "OK".to_owned()
        }
        ["remove", id] => {
            replica.remove_member(parse_id(id)?)?;
            "OK".to_owned()
        }
        ["members"] => {
            let ids: Vec<u64> = replica.members()?.iter().map(|member| member.id).collect();
            format!("{ids:?}")
        }
        ["status"] => format!("{:?}", replica.status()),
        _ => return Err(format!("invalid command {line:?}: expected {COMMANDS}").into()),
    })
}

fn configure(args: &[String]) -> Result<ReplicaConfig, Fatal> {
    let (id, dir, initial_urls, join_url) = match args {
        [id, dir, urls] => (id, dir, urls, None),
        [id, dir, urls, join_url] => (id, dir, urls, Some(join_url)),
        _ => return Err(USAGE.into()),
    };
    // The initial members have the IDs 1, 2, 3 and so on.
    let initial_members = (1..).zip(initial_urls.split(','));
    // Far below the defaults, so that a few commands cause a snapshot and compact the log.
    let node_config = NodeConfig {
        snapshot_count: 10,
        catch_up_entries: 2,
        ..NodeConfig::new(SystemTime::now())
    };
    let config = ReplicaConfig::new(parse_id(id)?, dir, initial_members).node_config(node_config);
    Ok(match join_url {
        Some(url) => config.join(url),
        None => config,
    })
}

fn run() -> Result<(), Fatal> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let replica = Arc::new(Replica::start(configure(&args)?, Map::default())?);
    eprintln!("started; enter {COMMANDS}");

    let changes = replica.watch_leader();
    std::thread::spawn(move || {
        for leader in changes.filter_map(|change| change.leader) {
            eprintln!("member {leader} is the leader");
        }
    });

    let client = Arc::clone(&replica);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            match execute(&client, &line) {
                Ok(response) => println!("{response}"),
                Err(error) => println!("error: {error}"),
            }
        }
        client.stop();
    });
    // Returns at the end of the input, or with an error if this member is removed or fails.
    Ok(replica.wait()?)
}

fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_writer(std::io::stderr)
        .init();
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
