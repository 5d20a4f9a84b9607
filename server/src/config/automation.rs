//! `--disable-actions`: the automatic responses to faults that have no flag of their own.

use varve_settings::ConfigError;

/// An action that `varve_automatic_actions_total` counts is named after its label.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Automation {
    pub(crate) archive_restore: bool,
    pub(crate) client_shedding: bool,
    pub(crate) early_election: bool,
    pub(crate) leadership_transfer: bool,
    pub(crate) lease_handover: bool,
    pub(crate) proposal_retry: bool,
    pub(crate) restore_check: bool,
}

const NAMES: [&str; 7] = [
    "archive_restore",
    "client_shedding",
    "early_election",
    "leadership_transfer",
    "lease_handover",
    "proposal_retry",
    "restore_check",
];

impl Automation {
    pub(super) fn without(list: &str) -> Result<Self, ConfigError> {
        let disabled: Vec<_> = varve_settings::syntax::items(list).collect();
        if let Some(unknown) = disabled.iter().find(|name| !NAMES.contains(name)) {
            return Err(ConfigError::Invalid(format!(
                "unknown action {unknown:?} in --disable-actions: expected {}, separated by commas. Repairs and rejoins \
                 are controlled by --auto-repair and --auto-rejoin",
                NAMES.join(", ")
            )));
        }
        let [
            archive_restore,
            client_shedding,
            early_election,
            leadership_transfer,
            lease_handover,
            proposal_retry,
            restore_check,
        ] = NAMES.map(|name| !disabled.contains(&name));
        Ok(Self {
            archive_restore,
            client_shedding,
            early_election,
            leadership_transfer,
            lease_handover,
            proposal_retry,
            restore_check,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_actions_are_disabled() {
        let automation = Automation::without("early_election, proposal_retry").unwrap();
        assert!(!automation.early_election && !automation.proposal_retry);
        assert!(
            automation.client_shedding
                && automation.leadership_transfer
                && automation.lease_handover
        );
        let error = Automation::without("early_election rejoin")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("\"early_election rejoin\"") && error.contains("commas"),
            "{error}"
        );
    }
}
