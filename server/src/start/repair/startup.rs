//! One start of a process: recover, try to open the files, and recover again if that finds damage.
use std::path::Path;
use std::time::Duration;

use varve_machine::StartError;
use varve_state::layout::unusable;

use super::Repair;
use super::case::{Case, MAX_FAILURES};
use super::execute::Recovered;
use super::findings::Ended;
use super::forced::Asker;
use super::network::HttpNetwork;

const LOG_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Startup {
    /// The error of the last attempt to open the files.
    cause: Option<StartError>,
    failures: u32,
    /// The evidence from the files while the member waits for its peers.
    case: Option<Case>,
    /// When to log again that a forced start is waiting.
    next_log: Duration,
}

impl Startup {
    /// Asks the peers once and acts on the evidence. Returns `None` if the member has to wait and try again.
    ///
    /// # Errors
    /// The member cannot start.
    pub(crate) fn recover(
        &mut self,
        repair: &Repair<'_>,
        network: &HttpNetwork<'_>,
        waited: Duration,
    ) -> Result<Option<Recovered>, StartError> {
        let mut case = match self.case.take() {
            // A volume may have been mounted during the wait.
            Some(case) if case.volumes == repair.volumes() => case,
            stale => {
                if stale.is_some() {
                    tracing::info!("the data directory has changed; examining it again");
                    self.failures = 0;
                    repair.resume()?;
                }
                // An empty mount point stays empty until there is a plan. A foreign directory is rejected at once.
                let exists = |path: &Path| repair.fs.exists(path).unwrap_or(true);
                if exists(&repair.dir.snap) || exists(&repair.dir.proxy()) {
                    repair.dir.prepare(&repair.fs)?;
                } else {
                    let root = &repair.dir.root;
                    repair
                        .fs
                        .create_dir_all(root, 0o700)
                        .map_err(unusable(root))?;
                }
                let case = repair.examine(self.cause.take(), self.failures)?;
                if let Some(url) = repair.check_force(network, Asker::Member)? {
                    self.cause = case.and_then(|case| case.cause);
                    self.log_silent_peer(&url, waited);
                    return Ok(None);
                }
                match case {
                    Some(case) => case,
                    None => return Ok(Some(Recovered::default())),
                }
            }
        };
        if repair.agree(&mut case, network)? {
            return Ok(None);
        }
        let recovered = repair.attempt(&mut case, network, waited)?;
        match &recovered {
            None => self.case = Some(case),
            Some(recovered) if recovered.is_repaired => self.failures = 0,
            Some(_) => {}
        }
        Ok(recovered)
    }

    fn log_silent_peer(&mut self, url: &str, waited: Duration) {
        if waited >= self.next_log {
            self.next_log = waited + LOG_INTERVAL;
            tracing::warn!(
                url,
                "force-new-cluster is waiting for a member that accepts connections but does not respond, because it may \
                 be forced too or have a quorum; if it hangs, stop it and any proxy in front of it"
            );
        }
    }

    /// Takes the error of an attempt to open the files.
    ///
    /// # Errors
    /// The same error, unless it shows damage. The next recovery then decides.
    pub(crate) fn failed(
        &mut self,
        repair: &Repair<'_>,
        error: StartError,
    ) -> Result<(), StartError> {
        if !error.is_database_damage() && !error.is_log_damage() {
            return Err(error);
        }
        // A record counts as a restart, and none follows the last failure.
        if matches!(error, StartError::LogLost(_)) && self.failures < MAX_FAILURES {
            repair.record(&error, Ended::default());
        }
        (self.cause, self.failures) = (Some(error), self.failures + 1);
        Ok(())
    }
}
