//! TLS handshakes that fail because of a certificate. Only Varve members report them.
use super::{Examined, Finding, seconds};

/// Older failures are not reported.
const RECENT_SECONDS: f64 = 600.0;
/// After this long without a failure, the problem may be solved.
const ONGOING_SECONDS: f64 = 60.0;
/// One mistyped command retries for less than this.
const STREAK_SECONDS: f64 = 10.0;

struct Kind {
    listener: &'static str,
    reason: &'static str,
    what: &'static str,
    steps: &'static [&'static str],
}

/// Port scanners cause this too, so it is never bad.
const NO_CERTIFICATE: &str = "no_certificate";
const REISSUE: &str = "If a certificate has expired or lacks an address in use, reissue it.";

const KINDS: [Kind; 6] = [
    Kind {
        listener: "client",
        reason: "server_certificate",
        what: "clients reject its certificate",
        steps: &[
            "Give those clients the current CA bundle, and restart them. Kubernetes' API server reads its bundle only at startup.",
            REISSUE,
        ],
    },
    Kind {
        listener: "client",
        reason: "client_certificate",
        what: "it rejects clients' certificates",
        steps: &[
            "Give those clients valid certificates from a CA in the member's bundle, and restart them. Stop any that must not connect.",
        ],
    },
    Kind {
        listener: "client",
        reason: NO_CERTIFICATE,
        what: "clients send no certificate",
        steps: &[
            "Unless they are scanners, give those clients certificates from a CA in the member's bundle, and restart them.",
        ],
    },
    Kind {
        listener: "peer",
        reason: "server_certificate",
        what: "peers reject its certificate",
        steps: &[
            "Give those peers the current CA bundle. Restart any that run etcd, which reads its bundle only at startup.",
            REISSUE,
        ],
    },
    Kind {
        listener: "peer",
        reason: "client_certificate",
        what: "it rejects peers' certificates",
        steps: &[
            "Give those peers valid member certificates from a CA in this member's bundle, with the addresses that they connect from. Stop any that are not members.",
        ],
    },
    Kind {
        listener: "peer",
        reason: NO_CERTIFICATE,
        what: "peers send no certificate",
        steps: &[
            "Unless they are scanners, give those peers member certificates from a CA in this member's bundle, and restart them.",
        ],
    },
];

pub(super) fn diagnose(members: &[Examined<'_>]) -> Vec<Finding> {
    let of_kind = |kind| members.iter().filter_map(move |it| check(it, kind));
    KINDS.iter().flat_map(of_kind).collect()
}

fn check(member: &Examined<'_>, kind: &Kind) -> Option<Finding> {
    let labels = format!("listener=\"{}\",reason=\"{}\"", kind.listener, kind.reason);
    let gauge = |name| {
        let mut samples = member.metrics?.samples(name).iter();
        samples.find(|(it, _)| *it == labels).map(|(_, it)| *it)
    };
    let age = gauge("varve_tls_handshake_failure_age_seconds").filter(|it| *it < RECENT_SECONDS)?;
    let streak = gauge("varve_tls_handshake_failure_streak_seconds")?;
    let is_ongoing = age < ONGOING_SECONDS && streak >= STREAK_SECONDS;
    let may_be_scan = kind.reason == NO_CERTIFICATE;
    if may_be_scan && !is_ongoing {
        return None;
    }
    let what = |state| {
        format!(
            "Member {}: TLS handshakes {state} because {}",
            member.name(),
            kind.what
        )
    };
    let why = format!(
        "The last one failed {} ago. The member's log has the addresses and causes, under 'rejected connection on {} endpoint'.",
        seconds(age.ceil()),
        kind.listener
    );
    let finding = match (is_ongoing, may_be_scan) {
        (true, false) => Finding::bad(
            what("keep failing"),
            why + " This clears a minute after the last failure.",
        ),
        (true, true) => Finding::note(what("keep failing"), why),
        (false, _) => Finding::note(what("failed recently"), why),
    };
    Some(kind.steps.iter().copied().fold(finding, Finding::step))
}
