//! A console user who keeps a session cookie and submits forms.
use std::net::SocketAddr;

use varve_testkit::{HttpRequest, HttpResponse};

pub(crate) struct Browser {
    address: SocketAddr,
    root: String,
    cookie: String,
}

impl Browser {
    /// `root` is the path that `console/` is in.
    pub(crate) fn new(address: impl Into<SocketAddr>, root: &str) -> Self {
        Self {
            address: address.into(),
            root: format!("{root}console/"),
            cookie: String::new(),
        }
    }

    fn send(&self, method: &str, page: &str, form: &str) -> HttpResponse {
        let request = HttpRequest::new(method, &format!("{}{page}", self.root));
        request
            .header("Cookie", &self.cookie)
            .form(form)
            .send(self.address)
            .unwrap()
    }

    pub(crate) fn get(&self, page: &str) -> (i32, String) {
        let response = self.send("GET", page, "");
        (response.status().into(), response.text())
    }

    pub(crate) fn post(&mut self, page: &str, fields: &str) -> (i32, String) {
        let (_, html) = self.get("sign-in");
        let (_, rest) = html.split_once("name=\"seal\" value=\"").unwrap();
        let (csrf_token, _) = rest.split_once('"').unwrap();
        let response = self.send("POST", page, &format!("seal={csrf_token}&{fields}"));
        if let Some(cookie) = response.header("Set-Cookie") {
            cookie
                .split_once(';')
                .unwrap()
                .0
                .clone_into(&mut self.cookie);
        }
        (response.status().into(), response.text())
    }

    pub(crate) fn sign_in(&mut self) -> (i32, String) {
        self.post("sign-in", "user=root&password=pw")
    }
}
