//! What every page has around its content.

/// The places of the menu.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Overview,
    Keys,
    Space,
    Watch,
    Watchers,
    Leases,
    Load,
    Requests,
    Undo,
    /// A page that the menu does not lead to.
    Elsewhere,
}

impl Place {
    const MENU: [(Self, &'static str, &'static str); 9] = [
        (Self::Overview, "./", "Overview"),
        (Self::Keys, "keys", "Keys"),
        (Self::Space, "space", "Space"),
        (Self::Watch, "watch", "Watch"),
        (Self::Watchers, "watchers", "Watchers"),
        (Self::Leases, "leases", "Leases"),
        (Self::Load, "load", "Load"),
        (Self::Requests, "requests", "Requests"),
        (Self::Undo, "undo", "Undo"),
    ];
}

/// The frame of one page.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(crate) title: String,
    pub(crate) place: Place,
    /// Whom the console asks: the address in the browser's bar.
    pub(crate) host: String,
    /// Who is signed in.
    pub(crate) user: Option<String>,
    /// The link to the sign-in page. A visitor with a client certificate is never redirected there.
    pub(crate) sign_in: String,
    pub(crate) may_write: bool,
    /// Goes with every form.
    pub(crate) seal: String,
    pub(crate) version: &'static str,
    /// Whether there is a menu: not before somebody has signed in.
    pub(crate) has_menu: bool,
}

impl Frame {
    /// The places of the menu, and whether the page is there.
    pub(crate) fn menu(&self) -> impl Iterator<Item = (&'static str, &'static str, bool)> {
        let here = self.place;
        let places = Place::MENU.into_iter().filter(|_| self.has_menu);
        places.map(move |(place, link, title)| (link, title, place == here))
    }
}
