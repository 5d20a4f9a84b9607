//! An error can be boxed, kept, and sent to another thread, whichever crate it comes from.
use std::error::Error;
use std::thread;

use varve_raft::{ConfChangeError, StorageError};
use varve_raftnode::RequestError;
use varve_raftnode::membership::MembershipError;
use varve_raftnode::transport::{DecodeError, PeerError, ReceiveError};
use varve_tls::TlsError;

type Boxed = Box<dyn Error + Send + Sync>;

/// Compiles for errors that `?` turns into a boxed one, which is what a program's `main` returns.
fn boxed<E: Error + Send + Sync + 'static>() -> fn(E) -> Boxed {
    |error| error.into()
}

#[test]
fn errors_of_every_crate_can_be_boxed_and_sent_to_other_threads() {
    let _proto = boxed::<varve_proto::Error>();
    let _wal = boxed::<varve_wal::Error>();
    let _snap = boxed::<varve_snap::Error>();
    let _raft = boxed::<varve_raft::Error>();
    let _storage = boxed::<StorageError>();
    let _conf_change = boxed::<ConfChangeError>();
    let _node = boxed::<varve_raftnode::Error>();
    let _membership = boxed::<MembershipError>();
    let _receive = boxed::<ReceiveError>();
    let _decode = boxed::<DecodeError>();
    let _peer = boxed::<PeerError>();
    let _tls = boxed::<TlsError>();

    let error = boxed::<RequestError>()(RequestError::NoLeader);
    let said = thread::spawn(move || error.to_string()).join().unwrap();
    assert_eq!(said, "no leader");
}
