use std::time::SystemTime;

use varve_client::proto::etcdserverpb::{Member, StatusResponse};
use varve_diagnosis::Metrics;
use varve_survey::Reply;

use super::*;

/// The findings for a response that has `date`.
fn found(date: SystemTime, sent: SystemTime, received: SystemTime) -> Vec<String> {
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
            sent,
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
fn response_time_is_not_clock_skew() {
    let sent = SystemTime::UNIX_EPOCH + Duration::from_hours(1);
    let minute = Duration::from_mins(1);
    let received = sent + minute;
    for date in [sent, sent + minute / 2, received] {
        assert_eq!(found(date, sent, received), Vec::<String>::new());
    }
    for date in [sent - minute, received + minute] {
        assert_eq!(
            found(date, sent, received),
            ["Member m1: clock differs from the local clock by 60 s"]
        );
    }
}
