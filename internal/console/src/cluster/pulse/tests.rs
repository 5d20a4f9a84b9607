use super::*;

const TEXT: &str = "\
grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\"} 3
grpc_server_handled_total{grpc_code=\"Unknown\",grpc_method=\"Put\"} 1
grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Range\"} 8
grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Status\"} 2
grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Compact\"} 0
etcd_server_request_duration_seconds_bucket{success=\"true\",type=\"Put\",le=\"0.001\"} 2
etcd_server_request_duration_seconds_bucket{success=\"true\",type=\"Put\",le=\"0.002\"} 4
etcd_server_request_duration_seconds_bucket{success=\"true\",type=\"Put\",le=\"+Inf\"} 4
etcd_server_request_duration_seconds_sum{success=\"true\",type=\"Put\"} 0.004
etcd_server_request_duration_seconds_count{success=\"true\",type=\"Put\"} 4
etcd_mvcc_db_total_size_in_bytes 4096
";

#[test]
fn calls_are_told_by_what_they_do() {
    let pulse = Pulse::parse(TEXT);
    let calls = [
        pulse.reads,
        pulse.writes,
        pulse.others,
        pulse.failures,
        pulse.size,
    ];
    assert_eq!(format!("{calls:?}"), "[8.0, 4.0, 2.0, 1.0, 4096.0]");
    let times = pulse.write_times.unwrap_or_default();
    assert_eq!((times.count, times.seconds), (4.0, 0.004));
    assert!(pulse.read_times.is_none() && pulse.sync_times.is_none());
}

#[test]
fn methods_that_were_called_have_a_row() {
    let rows = by_method(&Metrics::parse(TEXT));
    let methods: Vec<&str> = rows.iter().map(|row| row.method.as_str()).collect();
    assert_eq!(methods, ["Range", "Put", "Status"]);
    assert_eq!(
        (rows[1].failures, rows[1].mean, rows[1].most),
        (1.0, Some(0.001), Some(0.002))
    );
    assert_eq!(rows[0].mean, None);
}
