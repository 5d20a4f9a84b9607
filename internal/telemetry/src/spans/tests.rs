use http::HeaderMap;
use varve_proto::rpc::Method;
use varve_rpc::{Budget, Peer};

use super::*;

fn tracer(sampling_rate: u32) -> (Tracer, mpsc::Receiver<Span>) {
    let (spans, waiting) = mpsc::channel(QUEUE);
    let threshold = (u128::from(sampling_rate) << 63) / u128::from(RATE_BASE);
    let shared = Shared {
        threshold: u64::try_from(threshold).unwrap(),
        ids: RandomState::new(),
        counter: AtomicU64::new(0),
        words: Words::Of36,
        spans,
    };
    let shared = Arc::new(shared);
    (Tracer { shared }, waiting)
}

fn call(traceparent: Option<&str>) -> RequestCtx {
    let mut headers = HeaderMap::new();
    if let Some(parent) = traceparent {
        headers.insert("traceparent", parent.parse().unwrap());
    }
    RequestCtx {
        method: Method::Range,
        headers: Arc::new(headers.into()),
        arrived: Instant::now(),
        deadline: None,
        peer: Peer::default(),
        account: Arc::new(Budget::default()).account(),
        takes_parts: true,
    }
}

#[test]
fn a_traced_client_decides_and_the_rate_decides_for_the_others() {
    let sampled = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let unsampled = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00";
    for (rate, parent, begins) in [
        (0, None, false),
        (0, Some(sampled), true),
        (0, Some("nonsense"), false),
        (RATE_BASE, None, true),
        (RATE_BASE, Some(unsampled), false),
    ] {
        let span = tracer(rate).0.begin(&call(parent));
        assert_eq!(span.is_some(), begins, "{rate} {parent:?}");
    }
    let (tracer, _waiting) = tracer(RATE_BASE / 4);
    let ctx = call(None);
    let sampled = (0..4000).filter(|_| tracer.begin(&ctx).is_some()).count();
    assert!((800..1200).contains(&sampled), "{sampled}");
}

#[test]
fn a_span_says_how_its_call_ended() {
    let (tracer, mut waiting) = tracer(RATE_BASE);
    for (code, status, message) in [
        (Code::Ok, 0, ""),
        (Code::NotFound, 0, ""),
        (Code::Unavailable, 2, "why"),
    ] {
        tracer.begin(&call(None)).unwrap().end(code, "why");
        let span = waiting.try_recv().unwrap();
        assert!(span.end_time_unix_nano >= span.start_time_unix_nano);
        assert_eq!(span.name, "etcdserverpb.KV/Range");
        let expected = attribute::number("rpc.grpc.status_code", code as i64);
        assert_eq!(span.attributes.last(), Some(&expected));
        let ended = span.status.unwrap();
        assert_eq!((ended.code, &*ended.message), (status, message));
    }
}
