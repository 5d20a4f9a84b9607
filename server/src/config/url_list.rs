//! The value of a flag that holds URLs.
use varve_syntax::Url;

/// The value of a flag that takes URLs.
#[derive(Clone, Debug, Default)]
pub(crate) struct UrlList(pub(super) Vec<Url>);

impl UrlList {
    pub(super) fn from_flag(text: &str) -> Result<Self, String> {
        Url::parse_list(text).map(Self)
    }
}
