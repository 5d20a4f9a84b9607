//! Reads all state from all members. This finds what the buckets do not show, such as a wrong index or password hash.

use anyhow::{Result, bail};
use serde_json::json;

use super::differences::Exchange;
use super::response::{Response, remove};
use super::{Comparison, ETCD, Found, MIXED, MIXED_PEER, VARVE};
use crate::finding::Symptom;
use crate::requests::{LEASES, PASSWORDS, Request, USERS, User};

impl Comparison {
    pub(super) fn audit(&mut self) -> Result<()> {
        // That read is linearizable, so it goes first.
        self.audit_keys()?;
        let mut reads = vec![
            ("LeaseLeases", json!({})),
            ("Alarm", json!({})),
            ("UserList", json!({})),
            ("RoleList", json!({})),
        ];
        reads.extend(LEASES.map(|id| ("LeaseTimeToLive", json!({"ID": id, "keys": true}))));
        for (method, message) in reads {
            self.expect_equal(&Request::new(method, &message)?)?;
        }
        self.audit_logins()
    }

    pub(super) fn audit_keys(&mut self) -> Result<()> {
        let all = json!({"key": "AA==", "range_end": "AA=="});
        self.expect_equal(&Request::new("Range", &all)?)
    }

    /// Password hashes have different salts, so only a login can compare them.
    pub(super) fn audit_logins(&mut self) -> Result<()> {
        for name in USERS {
            for password in PASSWORDS.into_iter().chain([""]) {
                let message = json!({"name": name, "password": password});
                self.expect_equal(&Request {
                    user: User::Anonymous,
                    ..Request::new("Authenticate", &message)?
                })?;
            }
        }
        Ok(())
    }

    fn expect_equal(&mut self, request: &Request) -> Result<()> {
        let (message, mut responses) = (request.messages()?.swap_remove(0), Vec::new());
        for node in &mut self.nodes {
            let response = node.send(request)?;
            let exchange = Exchange {
                request,
                message: &message,
                varve: &response,
                etcd: self.etcd,
                has_alarm: self.has_alarm,
            };
            let mut response = exchange.comparable(&response);
            if request.method() != "Range" {
                remove(&mut response.body, &["header"]);
            }
            // The releases word a failed login differently.
            responses.push(Some(response).filter(Response::is_ok));
        }
        for pair in [[MIXED, MIXED_PEER], [VARVE, ETCD], [VARVE, MIXED]] {
            if responses[pair[0]] != responses[pair[1]] {
                let [first, second] = pair.map(|index| {
                    let text = responses[index].as_ref().map(ToString::to_string);
                    let text = text.unwrap_or_else(|| "an error".to_owned());
                    format!("\n  {}: {text}", self.nodes[index].name)
                });
                let text = format!("the members differ. {request}:{first}{second}");
                bail!(Found(Symptom::StateDiffers, text));
            }
        }
        Ok(())
    }
}
