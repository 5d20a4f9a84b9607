use std::time::SystemTime;

use varve_client::proto::etcdserverpb::{Member, StatusResponse};
use varve_diagnosis::Metrics;
use varve_survey::Reply;

use super::*;

/// What is found of a member whose answer came at `received` and said `date`.
fn found(date: SystemTime, received: SystemTime) -> Vec<String> {
    let seen = Seen {
        member: Member {
            name: "m1".to_owned(),
            ..Member::default()
        },
        url: String::new(),
        route: None,
        bypassed: None,
        status: Ok(StatusResponse::default()),
        round_trip: None,
        reply: Ok(Reply {
            date: Some(httpdate::fmt_http_date(date)),
            received,
            body: String::new(),
            certificates: Vec::new(),
            sender: None,
        }),
        metrics: Metrics::default(),
    };
    let mut report = Report::default();
    judge(&[seen], &mut report);
    let found = report.findings.into_iter();
    found.filter(Finding::is_bad).map(|it| it.what).collect()
}

#[test]
fn a_clock_is_compared_with_the_moment_of_the_answer() {
    let now = SystemTime::now();
    let then = now - Duration::from_mins(1);
    assert_eq!(found(then, then), Vec::<String>::new());
    let off = found(then, now);
    assert!(
        off[0].starts_with("Member m1: clock differs from the local clock by 6"),
        "{off:?}"
    );
}
