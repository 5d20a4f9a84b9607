//! Whether a flag, a variable or a key asks for a protection, and how exactly it names it.

use crate::argv::variable_of;
use crate::flags::declaration;
use crate::request::{Request, Source, Subject, is_protection};
use crate::syntax::items;

impl Request {
    pub(crate) fn new(source: Source, subject: Subject, value: &str) -> Option<Self> {
        let is_off = |item: &str| {
            let words = ["0", "disabled", "f", "false", "n", "no", "none", "off"];
            words.iter().any(|word| word.eq_ignore_ascii_case(item))
        };
        let is_harmless = matches!(subject, Subject::Setting(name) if !is_protection(name));
        let request = Self {
            source,
            subject,
            value: value.to_owned().into(),
        };
        (!is_harmless && (request.is_blank() || !items(value).all(is_off))).then_some(request)
    }

    /// Whether the name is the setting's own, and not a guess.
    pub(crate) fn is_exact(&self) -> bool {
        let Subject::Setting(name) = self.subject else {
            return false;
        };
        match &self.source {
            Source::Flag(_) => true,
            Source::Variable(given) => *given == variable_of(name),
            Source::Key(path) => declaration(name)
                .and_then(|setting| setting.key.as_ref())
                .is_some_and(|key| key.eq_ignore_ascii_case(path)),
        }
    }

    /// Whether one of Varve's own protections has no value, as after a failed substitution. Templates for etcd leave
    /// its settings empty on purpose.
    pub(crate) fn is_blank(&self) -> bool {
        let is_own = |name| declaration(name).is_some_and(|setting| setting.is_varve_only);
        items(self.value.as_str()).next().is_none()
            && matches!(self.subject, Subject::Setting(name) if is_own(name))
            && self.is_exact()
    }

    /// Whether one of the `flags` sets what this asks for. An empty flag does not satisfy itself.
    pub(crate) fn is_set_by<'a>(&self, mut flags: impl Iterator<Item = &'a String>) -> bool {
        let is_blank_flag = matches!(self.source, Source::Flag(_)) && self.is_blank();
        !is_blank_flag
            && matches!(self.subject, Subject::Setting(name) if flags.any(|flag| flag == name))
    }
}
