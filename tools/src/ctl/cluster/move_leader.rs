//! `move-leader`: hands the leadership over.
use clap::Args;
use varve_client::proto::etcdserverpb::{MoveLeaderRequest, StatusRequest};

use crate::ctl::context::{Context, checked};
use crate::ctl::failure::Failure;
use crate::ctl::output::Answer;
use crate::flags::values;

#[derive(Debug, Args)]
pub(crate) struct MoveLeader {
    /// Member ID of the new leader, in hexadecimal.
    #[arg(value_name = "ID", required = true, num_args = 1, action = clap::ArgAction::Set)]
    args: Vec<String>,
}

impl MoveLeader {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [target] = &*self.args else {
            return Err(Failure::arguments("move-leader command needs 1 argument"));
        };
        let target_id = values::member_id(target).map_err(Failure::arguments)?;
        let client = context.client()?;
        // The leader alone can give its office away.
        for endpoint in &context.global.endpoints {
            let member = client.at(endpoint)?;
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
