//! Tells a failure of the disk, which can pass, from a source that is unusable.
use std::error::Error;
use std::io;

#[cfg(unix)]
use rustix::io::Errno;
use varve_archive::ArchiveError;
use varve_backend::ErrorKind;
use varve_machine::StartError;

use crate::ReplayError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskError {
    /// The disk or the user's quota.
    Full,
    Io,
}

impl DiskError {
    /// Finds it among the causes of a source's [`Failure`](super::Failure).
    pub fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        let Some(error) = error.downcast_ref::<io::Error>() else {
            return Self::of(cause(error)?);
        };
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Some(Self::Full),
            #[cfg(unix)]
            _ if Errno::from_io_error(error) == Some(Errno::IO) => Some(Self::Io),
            _ => Self::of(error.get_ref()?),
        }
    }
}

/// Our errors include their causes in their messages, so `source` skips them.
fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    use varve_wal::Error as Wal;
    match error.downcast_ref::<ReplayError>() {
        Some(ReplayError::Archive(cause) | ReplayError::NotReached { missing: cause, .. }) => {
            return Some(cause);
        }
        Some(ReplayError::Member(cause)) => return Some(cause),
        Some(ReplayError::Entry { error, .. }) => return Some(&**error),
        _ => {}
    }
    match error.downcast_ref::<StartError>() {
        Some(StartError::DataDir { source, .. }) => return Some(source),
        Some(StartError::Backend(cause)) => return Some(cause),
        Some(StartError::Store(cause)) => return Some(cause),
        Some(StartError::Raft(varve_raftnode::Error::Wal(cause))) => return Some(cause),
        _ => {}
    }
    match error.downcast_ref().map(varve_backend::Error::kind) {
        Some(ErrorKind::Io { source, .. }) => return Some(source),
        Some(ErrorKind::Poisoned { first }) => return Some(first),
        _ => {}
    }
    if let Some(varve_mvcc::Error::Backend(cause)) = error.downcast_ref() {
        Some(cause)
    } else if let Some(ArchiveError::Io { error, .. }) = error.downcast_ref() {
        Some(error)
    } else if let Some(varve_snap::Error::Io { source, .. }) = error.downcast_ref() {
        Some(source)
    } else if let Some(Wal::Io { source, .. } | Wal::IoAt { source, .. }) = error.downcast_ref() {
        Some(source)
    } else {
        error.source()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use prost::Message as _;
    use varve_proto::etcdserverpb::{InternalRaftRequest, PutRequest};
    use varve_proto::raftpb::Entry;
    use varve_snap::Snapshotter;
    use varve_vfs::{DynFs, Fault, Fs as _, SimFs};

    use super::super::Failure;
    use super::*;
    use crate::archive_replay::rebuild::Rebuild;

    fn rebuild(fs: &DynFs, dir: &Path) -> Result<(), Failure> {
        let put = |index: u64| {
            let put = PutRequest {
                key: index.to_string().into(),
                value: vec![0; 10_000].into(),
                ..PutRequest::default()
            };
            let request = InternalRaftRequest {
                put: Some(put),
                ..Default::default()
            };
            Entry {
                term: 2,
                index,
                data: Some(request.encode_to_vec().into()),
                ..Entry::default()
            }
        };
        let rebuild = Rebuild {
            fs,
            dir,
            entries: &(1..=5).map(put).collect::<Vec<_>>(),
            index: 5,
            members: None,
        };
        Ok(rebuild.run(None).map(drop)?)
    }

    fn receive(fs: &DynFs, dir: &Path) -> Result<(), Failure> {
        let mut file = Snapshotter::new(fs.clone(), dir).receive_db(5)?;
        file.write(&[0; 10_000])?;
        Ok(file.commit().map(drop)?)
    }

    #[test]
    fn a_fault_at_any_operation_keeps_its_cause() {
        for (fault, expected) in [
            (Fault::Enospc, DiskError::Full),
            (Fault::Eio, DiskError::Io),
        ] {
            for source in [rebuild, receive] {
                let run = |failing: Option<u64>| {
                    let (disk, dir) = (SimFs::new(), Path::new("/scratch"));
                    disk.create_dir_all(dir, 0o700).unwrap();
                    let before = disk.op_count();
                    if let Some(op) = failing {
                        disk.fail_at(before + op, fault);
                    }
                    (source(&disk.shared(), dir), disk.op_count() - before)
                };
                let (outcome, operations) = run(None);
                outcome.unwrap();
                let errors: Vec<_> = (0..operations)
                    .filter_map(|op| run(Some(op)).0.err())
                    .collect();
                assert!(errors.len() > 1);
                for error in errors {
                    assert_eq!(DiskError::of(&*error), Some(expected), "{error:?}");
                }
            }
        }
    }

    #[test]
    fn a_peers_message_says_nothing_about_this_disk() {
        let error = Failure::from(io::Error::from(Errno::NOSPC).to_string());
        assert_eq!(DiskError::of(&*error), None);
    }
}
