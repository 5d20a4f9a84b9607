//! Draws requests to `/v2/keys`.

use fastrand::Rng;

use super::{Body, Form, Request, User};

const METHODS: [&str; 9] = [
    "PUT", "PUT", "PUT", "GET", "GET", "POST", "DELETE", "DELETE", "HEAD",
];
const PATHS: [&str; 12] = [
    "/a",
    "/a",
    "/b",
    "/d",
    "/d/a",
    "/d/b",
    "/d/e/f",
    "/_hidden",
    "/",
    "",
    "/a%2Fb",
    "/caf%C3%A9",
];
const FLAG: &[&str] = &["true", "true", "false", "1", "T", "yes", ""];
const INDEX: &[&str] = &[
    "0",
    "5",
    "9",
    "20",
    "-1",
    "18446744073709551615",
    "18446744073709551616",
    "x",
    "",
];

/// Each parameter, the percentage of requests that have it, and its values. A TTL must not end during the run.
const PARAMETERS: [(&str, u8, &[&str]); 14] = [
    (
        "value",
        60,
        &["x", "y", "", "a+b%20c", "%FF", "%22%3C%5C", "%zz"],
    ),
    ("ttl", 15, &["5000", "9000", "", "-1", "1.5", "x"]),
    ("dir", 20, FLAG),
    ("recursive", 25, FLAG),
    ("sorted", 10, FLAG),
    ("quorum", 10, FLAG),
    ("refresh", 6, FLAG),
    ("stream", 3, FLAG),
    ("noValueOnSuccess", 8, FLAG),
    ("prevExist", 15, FLAG),
    ("prevValue", 10, &["x", "y", ""]),
    ("prevIndex", 6, INDEX),
    ("waitIndex", 3, INDEX),
    ("wait", 3, &["false", "yes", ""]),
];

pub(super) fn draw(rng: &mut Rng) -> Request {
    let method = METHODS[rng.usize(..METHODS.len())];
    let (mut query, mut form) = (Vec::new(), Vec::new());
    for (name, percentage, values) in PARAMETERS {
        if rng.u8(..100) < percentage {
            let value = values[rng.usize(..values.len())];
            if method == "HEAD" || rng.bool() {
                &mut query
            } else {
                &mut form
            }
            .push(format!("{name}={value}"));
        }
    }
    let path = PATHS[rng.usize(..PATHS.len())];
    Request {
        user: User::Anonymous,
        form: Form::Canonical,
        body: Body::V2 {
            method: method.to_owned(),
            target: format!("/v2/keys{path}?{}", query.join("&")),
            form: form.join("&"),
        },
    }
}
