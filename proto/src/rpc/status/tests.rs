use super::*;
use crate::rpc::RpcError;

#[test]
fn numbers_are_those_of_the_variants() {
    for code in [
        Code::Ok,
        Code::Unknown,
        Code::OutOfRange,
        Code::Unauthenticated,
    ] {
        assert_eq!(code.number(), (code as u8).to_string());
    }
}

#[test]
fn a_status_prints_as_go_prints_it() {
    let status = Status::from(RpcError::PermissionDenied);
    assert_eq!(
        status.to_string(),
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    );
}

/// etcd's server maps these to errors without a code, although its sources declare one.
#[test]
fn two_errors_travel_as_unknown() {
    assert_eq!(RpcError::TooManyRequests.code(), Code::Unknown);
    assert_eq!(RpcError::MemberNotEnoughStarted.code(), Code::Unknown);
    assert_eq!(RpcError::Compacted.code(), Code::OutOfRange);
}
