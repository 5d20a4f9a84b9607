//! The layers of the server: a module may use only the modules below it.

use super::Breach;

const ROOT: &str = "server/src/";

/// The modules of `server/src`, from the top layer down. Each may use those after it.
const ROOMS: [&str; 19] = [
    "commands",
    "run",
    "v2_proxy",
    "launch",
    "embed",
    "serve",
    "stepped",
    "api",
    "listen",
    "start",
    "duties",
    "member",
    "admission",
    "peers",
    "observe",
    "config",
    "notify",
    "runtime",
    "seeded",
];

pub(super) fn check(file: &str, text: &str) -> Vec<Breach> {
    let Some(path) = file.strip_prefix(ROOT) else {
        return Vec::new();
    };
    // Tests may use anything, and the crate root and the binary are above all layers.
    if path.ends_with("tests.rs") || path.contains("/tests/") || is_face(path) {
        return Vec::new();
    }
    let room = path.split(['/', '.']).next().unwrap_or_default();
    let Some(floor) = ROOMS.iter().position(|known| *known == room) else {
        let what = "this module is missing from the list of layers (dev/xtask/src/tidy/floors.rs)";
        return vec![Breach::new(file, 0, what)];
    };
    let mut breaches = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim_start().starts_with("//") {
            continue;
        }
        for (at, prefix) in line.match_indices("crate::") {
            let rest = &line[at + prefix.len()..];
            let used = rest
                .split(|c: char| !c.is_ascii_lowercase() && c != '_')
                .next();
            let used = used.unwrap_or_default();
            if ROOMS[..floor].contains(&used) {
                breaches.push(Breach::new(
                    file,
                    number,
                    format!("{room} is in a lower layer than {used} and may not use it"),
                ));
            }
        }
    }
    breaches
}

fn is_face(path: &str) -> bool {
    path == "lib.rs" || path.starts_with("bin/")
}
