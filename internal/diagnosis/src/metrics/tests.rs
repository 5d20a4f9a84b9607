use super::*;

const TEXT: &str = "\
# HELP etcd_mvcc_put_total Total number of puts seen by this member.
# TYPE etcd_mvcc_put_total counter
etcd_mvcc_put_total 12
grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\"} 3
grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Range\"} 4
fsync_seconds_bucket{le=\"0.001\"} 5
fsync_seconds_bucket{le=\"0.002\"} 9
fsync_seconds_bucket{le=\"+Inf\"} 10
";

#[test]
fn samples_are_added_up_by_name_and_label() {
    let metrics = Metrics::parse(TEXT);
    assert_eq!(metrics.sum("etcd_mvcc_put_total"), Some(12.0));
    assert_eq!(metrics.sum("grpc_server_handled_total"), Some(7.0));
    let puts = metrics.sum_of("grpc_server_handled_total", "grpc_method=\"Put\"");
    assert_eq!(puts, Some(3.0));
    assert_eq!(metrics.sum("none"), None);
}

#[test]
fn a_quantile_is_the_bound_of_its_bucket() {
    let (metrics, nothing) = (Metrics::parse(TEXT), Metrics::default());
    let quantile = |q| metrics.quantile("fsync_seconds", q, &nothing);
    assert_eq!(quantile(0.5), Some(0.001));
    assert_eq!(quantile(0.9), Some(0.002));
    assert_eq!(quantile(0.99), Some(f64::INFINITY));
    assert_eq!(metrics.quantile("fsync_seconds", 0.5, &metrics), None);
}

#[test]
fn a_bucket_is_displayed_as_its_bounds() {
    let (metrics, nothing) = (Metrics::parse(TEXT), Metrics::default());
    let text = |q| {
        metrics
            .quantile_bucket("fsync_seconds", q, &nothing)
            .unwrap()
            .to_string()
    };
    assert_eq!([0.5, 0.9, 0.99].map(text), ["0-1 ms", "1-2 ms", ">2 ms"]);
}
