//! `move-leader`: hands the leadership over.
use clap::Args;
use varve_client::proto::etcdserverpb::{MoveLeaderRequest, StatusRequest};

use super::member_arg::resolve;
use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::output::Answer;

#[derive(Debug, Args)]
pub(crate) struct MoveLeader {
    /// Name of the new leader, or its member ID in hexadecimal.
    #[arg(value_name = "MEMBER", required = true, num_args = 1, action = clap::ArgAction::Set)]
    args: Vec<String>,
}

impl MoveLeader {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [target] = &*self.args else {
            return Err(Failure::arguments("move-leader command needs 1 argument"));
        };
        let client = context.client()?;
        let target_id = resolve(context, &client, target, Failure::arguments).await?;
        // The leader alone can give its office away.
        for endpoint in &context.global.endpoints {
            let member = context.at_endpoint(&client, endpoint)?;
            let status = checked(&member, member.status(StatusRequest {}).await)?;
            if status.header.is_some_and(|h| h.member_id == status.leader) {
                let answer = member.move_leader(MoveLeaderRequest { target_id }).await;
                return context.show(&member, answer, |answer| {
                    Answer::MoveLeader(status.leader, target_id, answer)
                });
            }
        }
        let endpoints = context.global.endpoints.join(" ");
        let text = format!("no leader endpoint given at [{endpoints}]");
        Err(Failure::arguments(text))
    }
}
