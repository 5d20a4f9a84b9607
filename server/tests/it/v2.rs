//! The v2 API: beside a genuine etcd 3.4, with its clients, in clusters of both, and across restarts.
//!
//! etcd 3.4 is the program that `VARVE_ETCD34` names. What the store answers to 200 requests is compared in the crate
//! `varve-v2store`; here are the parts that a server adds.

mod answers;
mod audit;
mod beside;
mod ctl;
mod http;
mod kept;
mod replaced;
mod waits;

use crate::harness::{Member, is_varve};

/// A member that serves the v2 API.
fn member(dir: &std::path::Path) -> Member {
    let mut member = Member::new(dir);
    if is_varve() {
        member.program.flags.clear();
    }
    member.flags.push("--enable-v2".to_owned());
    member
}
