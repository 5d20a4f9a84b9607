//! Peer URLs in conf changes.
use tonic::{Code, Status};
use varve_proto::etcdserverpb::{MemberAddResponse, MemberUpdateRequest};
use varve_proto::prost::Message as _;
use varve_proto::rpc::Method;

use super::{assert_not_logged, single};
use crate::cluster::group::{Group, etcd_34, varve};
use crate::raw::{field, send};

fn add_learner(group: &Group, url: &str) -> Result<u64, Status> {
    let response = send(
        group,
        0,
        Method::MemberAdd,
        &[&field(1, &[url.as_bytes()]), b"\x10\x01"],
    )?;
    Ok(MemberAddResponse::decode(response)
        .unwrap()
        .member
        .unwrap()
        .id)
}

#[test]
fn only_normalized_urls_that_members_can_parse_are_logged() {
    let mut group = single("3.4");
    let socket = format!("unix://{}/peer", group.dir.path().display());
    let id = add_learner(&group, &socket).unwrap();
    let update = |url: &str| {
        MemberUpdateRequest {
            id,
            peer_urls: vec![url.to_owned()],
        }
        .encode_to_vec()
    };
    for url in [
        "http://[::1%lo]:9",
        "http://127.0.0.1%zz:9",
        "http://[127.0.0.1]:9",
        "http://a b@127.0.0.1:9",
        "http://:9",
        "unix://",
    ] {
        assert_not_logged(
            &group,
            Method::MemberAdd,
            &field(1, &[url.as_bytes()]),
            Code::InvalidArgument,
        );
        assert_not_logged(
            &group,
            Method::MemberUpdate,
            &update(url),
            Code::InvalidArgument,
        );
    }
    let seat = group.add_seat(varve("3.4"));
    let url = group.seats[seat].peer_url();
    send(
        &group,
        0,
        Method::MemberUpdate,
        &[&update(&url.to_uppercase())],
    )
    .unwrap();
    assert!(group.ctl(&[0], &["member", "list"]).contains(&url));
}

#[test]
#[ignore = "needs etcd 3.4 (VARVE_ETCD34)"]
fn a_socket_path_is_rejected_while_a_member_runs_etcd_3_4() {
    let mut group = Group::new(vec![varve("3.4"), etcd_34().unwrap()]).unwrap();
    group.flags.push("--strict-reconfig-check=false".into());
    group.start_all();
    let socket = format!("unix://{}/peer", group.dir.path().display());
    assert_eq!(
        add_learner(&group, &socket).unwrap_err().code(),
        Code::InvalidArgument
    );
    add_learner(&group, "unix://peer:0").unwrap();
    group.wait_healthy(1);
}
