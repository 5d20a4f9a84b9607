//! `elect`: stands for election, or shows who leads.
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::pin::pin;

use clap::Args;
use varve_client::{Election, Session};

use super::{SESSION_TTL, close, interrupted, release};
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::{Exit, Failure};
use crate::ctl::output::Answer;

/// Campaigns and leads until SIGINT or SIGTERM, or observes the election.
#[derive(Debug, Args)]
pub(crate) struct Elect {
    /// Election name, and the value to publish as leader (required unless --listen is set).
    #[arg(value_names = ["NAME", "PROPOSAL"], required = true, num_args = 1..=2, action = clap::ArgAction::Set)]
    args: Vec<OsString>,
    /// Observe the election without campaigning.
    #[arg(short, long)]
    listen: bool,
}

impl Elect {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut args = self.args.into_iter().map(OsString::into_vec);
        let (Some(name), proposal, None) = (args.next(), args.next(), args.next()) else {
            return Err(Failure::arguments(
                "elect takes one election name argument and an optional proposal argument",
            ));
        };
        match (&proposal, self.listen) {
            (None, false) => {
                return Err(Failure::arguments("no proposal argument but -l not set"));
            }
            (Some(_), true) => return Err(Failure::arguments("proposal given but -l is set")),
            _ => {}
        }
        let client = context.patient_client()?;
        context
            .connect_or_wait(&client, &context.global.user)
            .await?;
        let session = checked(&client, Session::new(&client, SESSION_TTL).await)?;
        let election = Election::new(&session, name);
        let outcome = match proposal {
            Some(proposal) => campaign(context, &session, &election, proposal).await,
            None => observe(context, &election).await,
        };
        close(&session).await;
        outcome
    }
}

async fn observe(context: &Context, election: &Election) -> Result<(), Failure> {
    let mut leaders = election.observe();
    let mut signal = pin!(interrupted());
    loop {
        tokio::select! {
            biased;
            signal = &mut signal => return Ok(signal?),
            leader = leaders.next() => context.print(&Answer::Get(leader?))?,
        }
    }
}

async fn campaign(
    context: &Context,
    session: &Session,
    election: &Election,
    proposal: Vec<u8>,
) -> Result<(), Failure> {
    // One listener for the whole command, so that no signal is missed between its steps.
    let mut signal = pin!(interrupted());
    let leadership = tokio::select! {
        biased;
        signal = &mut signal => {
            signal?;
            return Err(Failure::new(Exit::Error, "context canceled"));
        }
        leadership = election.campaign(proposal) => leadership?,
    };
    let show = async {
        let key = session.client().get(leadership.key().clone()).await?;
        context.print(&Answer::Get(key))
    };
    tokio::select! {
        signal = signal => signal?,
        () = leadership.lost() => {
            return Err(Failure::new(Exit::Error, "elect: session expired"));
        }
        Err(failure) = show => return Err(failure),
    }
    Ok(release(session, leadership.resign()).await?)
}
