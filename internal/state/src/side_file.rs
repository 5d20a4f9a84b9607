//! The small JSON files that Varve adds to `member`, and what their failures mean (`docs/formats/repair.md`).
//!
//! No derived file fails a start. Only a file that can hold a finding may, and its error names the remedy.
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;
use varve_machine::StartError;
use varve_raftnode::membership::to_json;
use varve_vfs::{DynFs, durable};

use crate::layout::DataDir;

/// A file that is replaced atomically.
#[derive(Clone, Copy, Debug)]
pub struct SideFile {
    path: fn(&DataDir) -> PathBuf,
    policy: Policy,
}

#[derive(Clone, Copy, Debug)]
enum Policy {
    /// The member can learn the contents again, or run without them. Every failure is only a warning.
    Derived,
    /// An I/O error could hide or lose a finding, so it is returned. Corrupt contents are only a warning, because the
    /// member can detect the problem again. `without` is the consequence of deleting the file.
    Finding { without: &'static str },
    /// A finding that nothing else shows, so corrupt contents are an error too.
    OnlyRecord { without: &'static str },
}

/// The result of reading a side file.
#[derive(Debug)]
pub enum Contents<T> {
    Absent,
    /// The file exists but is unusable, which was logged.
    Lost,
    Found(T),
}

impl<T> Contents<T> {
    pub fn found(self) -> Option<T> {
        match self {
            Self::Found(value) => Some(value),
            Self::Absent | Self::Lost => None,
        }
    }
}

impl SideFile {
    pub const IDENTITY: Self = Self {
        path: DataDir::identity,
        policy: Policy::Derived,
    };
    pub const JOINED_VERSION: Self = Self {
        path: DataDir::joined_version,
        policy: Policy::Derived,
    };
    pub const REJECTED_LEARNERS: Self = Self {
        path: DataDir::rejected_learners,
        policy: Policy::Derived,
    };
    pub const PROVENANCE: Self = Self {
        path: DataDir::provenance,
        policy: Policy::Derived,
    };
    pub const WAS_FORCED: Self = Self {
        path: DataDir::was_forced,
        policy: Policy::Derived,
    };
    pub const JOIN: Self = Self {
        path: DataDir::join_record,
        policy: Policy::OnlyRecord {
            without: "the member joins as a new one, even if it was removed",
        },
    };
    pub const FORCED: Self = Self {
        path: DataDir::forced,
        policy: Policy::OnlyRecord {
            without: "--force-new-cluster removes all other members again",
        },
    };
    pub const OVERRIDE: Self = Self {
        path: DataDir::override_record,
        policy: Policy::OnlyRecord {
            without: "new members and restores can get the data that was rejected in favor of this member's",
        },
    };
    pub const JOURNAL: Self = Self {
        path: DataDir::repair_journal,
        policy: Policy::Finding {
            without: "the member forgets an unfinished repair, and runs until it detects the corruption again",
        },
    };
    pub const LOG_CHECK: Self = Self {
        path: DataDir::log_check,
        policy: Policy::Finding {
            without: "the member forgets any suspected fork, and compares its log with its peers' again",
        },
    };

    pub fn read<T: DeserializeOwned>(
        self,
        fs: &DynFs,
        dir: &DataDir,
    ) -> Result<Contents<T>, StartError> {
        let path = (self.path)(dir);
        let is_denied = |error: io::Error| error.kind() == PermissionDenied;
        match fs.read(&path).map(|json| serde_json::from_slice(&json)) {
            Ok(Ok(value)) => return Ok(Contents::Found(value)),
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => {
                return Ok(Contents::Absent);
            }
            // A data directory that cannot be entered is reported when it is opened.
            Err(_) if fs.exists(&path).is_err_and(is_denied) => return Ok(Contents::Absent),
            Err(error) => self.fail(dir, "read", &error)?,
            Ok(Err(error)) if matches!(self.policy, Policy::OnlyRecord { .. }) => {
                self.fail(dir, "read", &error.into())?;
            }
            Ok(Err(error)) => {
                tracing::warn!(%error, path = %path.display(), "ignoring a corrupt side file");
            }
        }
        Ok(Contents::Lost)
    }

    pub fn write(
        self,
        fs: &DynFs,
        dir: &DataDir,
        value: &impl Serialize,
    ) -> Result<(), StartError> {
        let path = (self.path)(dir);
        durable::write_file(&**fs, &path, to_json(value).as_bytes(), 0o600)
            .or_else(|error| self.fail(dir, "write", &error))
    }

    pub fn remove(self, fs: &DynFs, dir: &DataDir) -> Result<(), StartError> {
        match fs
            .remove_file(&(self.path)(dir))
            .and_then(|()| fs.sync_dir(&dir.member()))
        {
            Err(error) if error.kind() != NotFound => self.fail(dir, "remove", &error),
            _ => Ok(()),
        }
    }

    /// Applies the policy to the failure of the operation `verb`.
    fn fail(self, dir: &DataDir, verb: &str, error: &io::Error) -> Result<(), StartError> {
        let path = (self.path)(dir);
        let (Policy::Finding { without } | Policy::OnlyRecord { without }) = self.policy else {
            tracing::warn!(%error, path = %path.display(), "failed to {verb} a side file; continuing without it");
            return Ok(());
        };
        let remedy = match error.kind() {
            PermissionDenied => {
                "give the data directory to the user that runs the member (chown -R USER DATA_DIR)"
                    .to_owned()
            }
            _ if verb == "read" => format!("if this persists, delete the file: {without}"),
            _ => "check that the volume is writable and has free space".to_owned(),
        };
        let source = io::Error::new(error.kind(), format!("{error}; {remedy}"));
        Err(StartError::DataDir { path, source })
    }
}
