//! Connects a [`StartError`] with what an operator can do about it.
use std::path::Path;

use varve_diagnosis::advice::{self, Advice};
use varve_diagnosis::remedy::{Remedy, Subject};
use varve_machine::{EngineKind, StartError};

/// The advice for a [`StartError`].
pub trait StartAdvice: Sized {
    /// An error for a state that automatic recovery has examined and left as it is.
    fn unrecovered(cause: Option<Self>, reason: String, advice: Advice) -> Self;

    /// The advice with its remedy.
    fn next_step(&self) -> Option<Advice>;

    /// What an operator can do, if starting again will not help.
    fn advice(&self) -> Option<&'static str> {
        self.next_step().map(|advice| advice.text)
    }
}

impl StartAdvice for StartError {
    fn unrecovered(cause: Option<Self>, reason: String, advice: Advice) -> Self {
        Self::Unrecovered {
            cause: cause.map(Box::new),
            reason,
            advice_code: advice.code,
        }
    }

    fn next_step(&self) -> Option<Advice> {
        if let Self::Unrecovered { advice_code, .. } = self {
            advice::ALL
                .iter()
                .find(|it| it.code == *advice_code)
                .copied()
        } else if self.is_database_damage() {
            Some(advice::DATABASE_DAMAGE)
        } else {
            self.is_log_damage().then_some(advice::LOG_DAMAGE)
        }
    }
}

/// The command that converts the database in `snap_dir`, which is `member/snap` in a data directory.
pub(crate) fn conversion_command(snap_dir: &Path, to: EngineKind) -> String {
    Remedy::Convert.command(&Subject {
        data_dir: snap_dir.ancestors().nth(2).unwrap_or(snap_dir).to_owned(),
        engine: to.to_string(),
        ..Subject::default()
    })
}
