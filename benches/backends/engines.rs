//! Everything that takes part: our engines, and other databases behind the features.
use crate::ours::Adapter;
#[cfg(feature = "light-peers")]
use crate::peers;
use crate::setting::Setting;
use crate::store::Entrant;

/// Those that are asked for, in the order of the columns.
pub(crate) fn all(setting: &Setting) -> Vec<Entrant> {
    let ours = crate::shared::engines::ALL.iter().map(|ours| Entrant {
        name: ours.name,
        is_persistent: ours.is_persistent,
        open: Box::new(|fs, dir| Ok(Box::new(Adapter::new(ours.open(fs, dir)?)))),
    });
    #[cfg(feature = "light-peers")]
    let ours = ours.chain(peers::all(setting));
    ours.filter(|entrant| setting.wants(entrant.name)).collect()
}
