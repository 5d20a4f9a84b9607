//! Bounds the values of the metric label `client_api_version`, which clients choose before they authenticate.
use parking_lot::Mutex;

const MAX_VERSIONS: usize = 64;
const MAX_VERSION_BYTES: usize = 64;

/// The versions that have their own time series.
#[derive(Debug, Default)]
pub(super) struct ClientVersions(Mutex<Vec<String>>);

impl ClientVersions {
    /// Returns `version`, or `unknown` if it is too long or there are too many.
    pub(super) fn label<'a>(&self, version: &'a str) -> &'a str {
        let mut known = self.0.lock();
        if !known.iter().any(|known| known == version) {
            if known.len() == MAX_VERSIONS || version.len() > MAX_VERSION_BYTES {
                return "unknown";
            }
            known.push(version.to_owned());
        }
        version
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_short_versions_get_a_label() {
        let versions = ClientVersions::default();
        assert_eq!(versions.label(&"9".repeat(1000)), "unknown");
        let labeled = (0..1000).filter(|minor| versions.label(&format!("3.{minor}")) != "unknown");
        assert_eq!(
            (labeled.count(), versions.label("3.6")),
            (MAX_VERSIONS, "3.6")
        );
    }
}
