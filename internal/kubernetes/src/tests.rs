use std::io::Write as _;

use flate2::Compression;
use flate2::write::DeflateEncoder;
use serde_json::{Value, json};
use varve_proto::prost::encoding::{bytes, encode_varint, int64};

use crate::table::TABLE;
use crate::time::rfc3339;
use crate::{Filter, Manifest, Opaque, Undecided, cbor, decode, identify, json, yaml};

const ENCRYPTED: &[u8] = b"k8s:enc:aescbc:v1:key1:\x8f:\x02";

fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut message = Vec::new();
    for (number, content) in fields {
        bytes::encode(*number, &content.to_vec(), &mut message);
    }
    message
}

fn integers(fields: &[(u32, i64)]) -> Vec<u8> {
    let mut message = Vec::new();
    for (number, value) in fields {
        int64::encode(*number, value, &mut message);
    }
    message
}

/// An object named `web`, whose other fields follow its metadata.
fn stored(api_version: &str, kind: &str, fields: &[u8]) -> Vec<u8> {
    let kind = message(&[(1, api_version.as_bytes()), (2, kind.as_bytes())]);
    let metadata = message(&[(1, b"web"), (2, b""), (5, b"id"), (8, b"")]);
    let object = [&message(&[(1, &metadata)]), fields].concat();
    [b"k8s\0", &message(&[(1, &kind), (2, &object)])[..]].concat()
}

fn frame(algorithm: u8, body: &[u8]) -> Vec<u8> {
    let head = [0, b'k', b'8', b's', algorithm];
    let checksum = crc32c::crc32c(&[&head, body].concat());
    [&head[..], &checksum.to_le_bytes(), body].concat()
}

fn deflated(plain: &[u8], declared: usize) -> Vec<u8> {
    let mut body = Vec::new();
    encode_varint(declared.try_into().unwrap(), &mut body);
    let mut encoder = DeflateEncoder::new(body, Compression::fast());
    encoder.write_all(plain).unwrap();
    frame(1, &encoder.finish().unwrap())
}

fn pod() -> Vec<u8> {
    let port = [integers(&[(1, 1), (2, 0)]), message(&[(3, b"http")])].concat();
    let handler = message(&[(3, &message(&[(1, &port)]))]);
    let limit = message(&[(1, b"cpu"), (2, &message(&[(1, b"500m")]))]);
    let container = message(&[
        (1, b"nginx"),
        (5, b""),
        (8, &message(&[(1, &limit)])),
        (10, &message(&[(1, &handler)])),
    ]);
    // The grace period is a pointer, and hostNetwork is not.
    let spec = [
        message(&[(2, &container)]),
        integers(&[(4, 0), (11, 0), (25, -5)]),
    ]
    .concat();
    let condition = message(&[(3, b""), (4, &integers(&[(1, 951_782_400), (2, 0)]))]);
    stored(
        "v1",
        "Pod",
        &message(&[(2, &spec), (3, &message(&[(2, &condition)]))]),
    )
}

/// The fields after the metadata.
fn body(value: &[u8]) -> Value {
    let object = decode(value).unwrap().unwrap().json;
    object
        .as_object()
        .unwrap()
        .clone()
        .into_iter()
        .skip(3)
        .collect()
}

#[track_caller]
fn assert_unreadable(value: &[u8], cause: &str) {
    let result = decode(value);
    assert!(
        matches!(&result, Some(Err(Opaque::Unreadable(text))) if text.contains(cause)),
        "{result:?}"
    );
}

#[test]
fn every_type_in_the_table_is_defined() {
    let primitives = "string bytes bool int double quantity intorstring time microtime raw";
    for field in TABLE.messages.values().flat_map(|message| &message.fields) {
        let is_primitive = primitives.split(' ').any(|name| name == field.r#type);
        assert!(
            is_primitive || TABLE.messages.contains_key(field.r#type),
            "{field:?}"
        );
    }
    for [_, _, message] in &TABLE.kinds {
        assert!(TABLE.messages.contains_key(message), "{message}");
    }
}

#[test]
fn protobuf_has_the_json_of_its_go_type() {
    let expected = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "web", "uid": "id"},
        "spec": {
            "containers": [{
                "name": "nginx",
                "resources": {"limits": {"cpu": "500m"}},
                "livenessProbe": {"tcpSocket": {"port": "http"}},
            }],
            "terminationGracePeriodSeconds": 0,
            "priority": -5,
        },
        "status": {"conditions": [{"lastProbeTime": null, "lastTransitionTime": "2000-02-29T00:00:00Z"}]},
    });
    let object = decode(&pod()).unwrap().unwrap();
    assert_eq!((object.json, object.has_unknown_fields), (expected, false));

    let data = message(&[
        (2, &message(&[(1, b"a"), (2, b"\xff")])),
        (2, &message(&[(1, b"b")])),
    ]);
    assert_eq!(
        body(&stored("v1", "Secret", &data)),
        json!({"data": {"a": "/w==", "b": ""}})
    );
    for raw in [&br#"{"a":1}"#[..], b"\xd9\xd9\xf7\xa1\x41a\x01"] {
        let data = message(&[(2, &message(&[(1, raw)]))]);
        assert_eq!(
            body(&stored("apps/v1", "ControllerRevision", &data)),
            json!({"data": {"a": 1}})
        );
    }
    let time = message(&[(10, &integers(&[(1, -1), (2, 5000)]))]);
    assert_eq!(
        body(&stored("v1", "Event", &time)),
        json!({"eventTime": "1969-12-31T23:59:59.000005Z"})
    );
    let extra = message(&[(6, &message(&[(1, b"a"), (2, &message(&[(1, b"b")]))]))]);
    let request = stored(
        "certificates.k8s.io/v1",
        "CertificateSigningRequest",
        &message(&[(2, &extra)]),
    );
    assert_eq!(
        body(&request),
        json!({"spec": {"request": null, "extra": {"a": ["b"]}}})
    );
}

#[test]
fn unknown_fields_are_named_by_number() {
    let source = message(&[(2, &message(&[(99, b"new")]))]);
    // The field 3 has the wrong wire type.
    let spec = [
        message(&[(1, &source), (98, b"\xff"), (98, &integers(&[(1, 0)]))]),
        integers(&[(3, 7)]),
    ]
    .concat();
    let pod = stored("v1", "Pod", &message(&[(2, &spec)]));
    let spec = json!({"volumes": [{"VolumeSource.99": "new"}], "containers": null, "3": 7, "98": [{"base64": "/w=="}, {"1": 0}]});
    assert_eq!(body(&pod), json!({"spec": spec}));
    assert!(decode(&pod).unwrap().unwrap().has_unknown_fields);

    let future = decode(&stored("v9", "Pod", &message(&[(2, b"")])))
        .unwrap()
        .unwrap();
    let expected = "apiVersion: v9\nkind: Pod\nmetadata:\n  name: web\n  uid: id\n\"2\": \"\"\n";
    assert_eq!(yaml(&future.json), expected);
}

#[test]
fn every_encoding_may_be_compressed() {
    let json = br#"{"apiVersion":"x.io/v1","kind":"App","metadata":{"name":"web","uid":"id"}}"#;
    let cbor = b"\xd9\xd9\xf7\xa3\x48metadata\xa2\x43uid\x42id\x44name\x43web\x44kind\x43App\x4aapiVersion\x47x.io/v1";
    assert_eq!(decode(json), decode(cbor));
    for plain in [&pod()[..], json, cbor] {
        for value in [
            plain.to_vec(),
            frame(0, plain),
            deflated(plain, plain.len()),
        ] {
            assert_eq!(decode(&value), decode(plain));
            assert_eq!(identify(&value).unwrap().unwrap().metadata.uid, "id");
        }
    }
}

#[test]
fn cbor_has_kubernetes_types() {
    let items =
        b"\x9f\x38\x63\xf9\xbe\x00\xf9\x00\x01\xfa\x47\xc3\x50\x00\xd6\x41\xff\xf5\xf6\x61a\xff";
    let expected = json!([
        -100,
        -1.5,
        2_f64.powi(-24),
        100_000,
        "/w==",
        true,
        null,
        "a"
    ]);
    assert_eq!(cbor::decode(items), Ok(expected));
    for invalid in [
        &b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff"[..],
        b"\x5b\x7f\xff\xff\xff\xff\xff\xff\xff",
        b"\x01\x01",
        b"\xa1\x01\x01",
        b"\xf9\x7c\x00",
        b"\xff",
    ] {
        assert!(cbor::decode(invalid).is_err(), "{invalid:?}");
    }
}

#[test]
fn opaque_objects_differ_from_other_data() {
    assert_eq!(
        decode(ENCRYPTED),
        Some(Err(Opaque::Encrypted("aescbc, v1, key1".to_owned())))
    );
    let pod = pod();
    for value in [&pod, &deflated(&pod, pod.len())] {
        for end in 4..value.len() {
            let (cut, _) = value.split_at(end);
            assert!(
                matches!(identify(cut), Some(Err(Opaque::Unreadable(_)))),
                "{end}"
            );
        }
    }
    assert_unreadable(&[&frame(0, &pod)[..], b"x"].concat(), "checksum");
    assert_unreadable(&frame(2, &pod), "algorithm 2");
    assert_unreadable(&frame(0, &frame(0, &pod)), "encoding");
    assert_unreadable(&deflated(&pod, pod.len() - 1), "length");
    assert_unreadable(&deflated(&pod, pod.len() + 1), "length");
    assert_unreadable(br#"{"kind":"A","metadata":{"uid":"1"#, "JSON");
    assert_unreadable(br#"{"apiVersion":"x.io/v1","kind":"A","meta"#, "JSON");
    for other in [
        &b""[..],
        b"k8s",
        b"{",
        b"{}",
        b"[1]",
        br#"{"kind":"A"}"#,
        b"\xd9\xd9\xf7\x01",
        b"\xd9\xd9\xf7",
    ] {
        assert!(
            decode(other).is_none() && identify(other).is_none(),
            "{other:?}"
        );
    }
    let manifest = br#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a"}}"#;
    assert!(decode(manifest).is_some() && identify(manifest).is_none());
}

#[test]
fn size_and_depth_are_limited() {
    assert_unreadable(&deflated(b"", 1 << 30), "MiB");
    let wide = stored("v1", "Pod", &message(&[(2, &b"\x12\0".repeat(600_000))]));
    assert_unreadable(&wide, "elements");
    let wide = [
        b"\xd9\xd9\xf7\xa1\x4aapiVersion\x9f",
        &vec![0; 600_000][..],
        b"\xff",
    ];
    assert_unreadable(&wide.concat(), "elements");
    // A schema's field 28 is `not`.
    let schema = (0..1000).fold(Vec::new(), |inner, _| message(&[(28, &inner)]));
    let spec = message(&[(2, &message(&[(5, &message(&[(1, &schema)]))]))]);
    assert_unreadable(
        &stored(
            "apiextensions.k8s.io/v1beta1",
            "CustomResourceDefinition",
            &spec,
        ),
        "levels",
    );
    assert!(
        body(&stored("v9", "Pod", &schema))
            .to_string()
            .contains("base64")
    );
    assert_unreadable(
        &[b"\xd9\xd9\xf7\xa1\x4aapiVersion", &vec![0x81; 100_000][..]].concat(),
        "levels",
    );
}

#[test]
fn a_flipped_bit_never_panics_or_prints_a_control_character() {
    let pod = pod();
    for bit in 0..pod.len() * 8 {
        let mut flipped = pod.clone();
        *flipped.get_mut(bit / 8).unwrap() ^= 1 << (bit % 8);
        if let Some(Ok(object)) = decode(&flipped) {
            assert!(!yaml(&object.json).contains(|c: char| c.is_control() && c != '\n'));
        }
    }
}

#[test]
fn times_follow_the_gregorian_calendar() {
    for (seconds, text) in [
        (-62_135_596_800, "0001-01-01T00:00:00Z"),
        (1_798_761_599, "2026-12-31T23:59:59Z"),
        (4_107_542_400, "2100-03-01T00:00:00Z"),
    ] {
        assert_eq!(rfc3339(seconds, None).unwrap(), text);
    }
    assert_eq!(
        (rfc3339(i64::MIN, None), rfc3339(i64::MAX, None)),
        (None, None)
    );
}

#[test]
fn yaml_quotes_whatever_might_not_be_a_string() {
    for text in [
        "", "on", "No", "y", "null", "~", "1", "0o7", "1e3", "1:20", "a: b", "a #b", "a:", "-",
        "<<", " a", "*a",
    ] {
        assert_eq!(yaml(&json!(text)), format!("\"{text}\"\n"));
    }
    let value =
        json!({"a": [["nginx:1.27"], {"b": "x\n\n y\n", "c": {}}], "d": "\x1b\n z\u{202e}"});
    let expected = "a:\n- - nginx:1.27\n- b: |\n    x\n\n     y\n  c: {}\nd: \"\\u001b\\n\\\n  \\ z\\u202e\"\n";
    assert_eq!(yaml(&value), expected);
    assert_eq!(
        json(&json!("\u{9b}\u{e0001}"), false),
        r#""\u009b\udb40\udc01""#
    );
}

#[test]
fn a_manifest_has_no_old_identity() {
    let manifest = |value: Value| {
        Manifest::of(decode(value.to_string().as_bytes()).unwrap().unwrap(), b"")
            .map(|manifest| manifest.0)
    };
    let volume = |metadata, claim| json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": {"claimRef": claim}});
    let metadata =
        json!({"name": "a", "uid": "1", "ownerReferences": [], "deletionTimestamp": "now"});
    assert_eq!(
        manifest(volume(metadata, json!({"name": "b", "uid": "2"}))),
        Some(volume(json!({"name": "a"}), json!({"name": "b"})))
    );
    assert_eq!(manifest(volume(json!({}), Value::Null)), None);

    let secret = |annotations, data| {
        let metadata = json!({"name": "a", "annotations": annotations});
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data, "type": "kubernetes.io/service-account-token"})
    };
    let annotations = json!({"kubernetes.io/service-account.uid": "1"});
    assert_eq!(
        manifest(secret(annotations, json!({"token": "", "ca.crt": ""}))),
        Some(secret(json!({}), json!({"ca.crt": ""})))
    );
}

#[test]
fn a_filter_decides_by_the_key_where_it_can() {
    let mouse = &br#"{"apiVersion":"x.io/v1","kind":"Mouse","metadata":{"uid":"1"}}"#[..];
    for (kind, key, value, expected) in [
        ("Secret", "secrets/a/b", ENCRYPTED, Ok(true)),
        ("Secret", "x.io/mice/a/b", ENCRYPTED, Ok(false)),
        ("node", "minions/a", ENCRYPTED, Ok(true)),
        ("Service", "services/specs/a/b", ENCRYPTED, Ok(true)),
        ("Service", "services/endpoints/a/b", ENCRYPTED, Ok(false)),
        ("Endpoints", "services/endpoints/a/b", ENCRYPTED, Ok(true)),
        ("Ingress", "ingress/a/b", ENCRYPTED, Ok(true)),
        ("NetworkPolicy", "networkpolicies/a/b", ENCRYPTED, Ok(true)),
        ("deployments.apps", "deployments/a/b", ENCRYPTED, Ok(true)),
        ("deployments.x.io", "deployments/a/b", ENCRYPTED, Ok(false)),
        ("Gateway", "x.io/gateways/a/b", ENCRYPTED, Ok(true)),
        ("mice.x.io", "x.io/mice/b", ENCRYPTED, Ok(true)),
        ("mice.x.io", "y.io/mice/b", ENCRYPTED, Ok(false)),
        ("Mouse", "x.io/mice/a/b", mouse, Ok(true)),
        ("Goose", "x.io/mice/a/b", mouse, Ok(false)),
        (
            "Mouse",
            "apiregistration.k8s.io/apiservices/a",
            ENCRYPTED,
            Ok(false),
        ),
        ("Mouse", "x.io/mice/a/b", ENCRYPTED, Err(Undecided::Kind)),
        (
            "Secret",
            "inner/secrets/a/b",
            ENCRYPTED,
            Err(Undecided::Prefix),
        ),
        ("Secret", "health", b"ok", Ok(false)),
    ] {
        let mut filter = Filter::new(b"/registry", &[kind.to_owned()], None);
        let key = format!("/registry/{key}");
        assert_eq!(
            filter.decide(key.as_bytes(), Some(value)),
            expected,
            "{kind} {key}"
        );
    }
    for (kind, is_reported) in [("Mouse", true), ("Goose", false)] {
        let mut filter = Filter::new(b"/", &[kind.to_owned()], Some("a"));
        assert!(!filter.selects(b"/x.io/mice/a/early", None));
        filter.selects(b"/x.io/mice/a/b", Some(mouse));
        assert_eq!(filter.selects(b"/x.io/mice/a/late", None), is_reported);
        let omission = filter.omission().unwrap();
        assert_eq!(omission.contains("may match"), is_reported);
    }
}

#[test]
fn too_short_a_prefix_hides_no_cluster_scoped_object() {
    let route = br#"{"apiVersion":"x.io/v1","kind":"Route","metadata":{"uid":"1"}}"#;
    let namespace = br#"{"apiVersion":"v1","kind":"Namespace","metadata":{"uid":"1"}}"#;
    let undecided = Err(Undecided::Prefix);
    for (key, value, expected) in [
        ("/registry/namespaces/shop", Some(&namespace[..]), undecided),
        ("/registry/namespaces/shop", None, undecided),
        ("/registry/minions/a", Some(ENCRYPTED), undecided),
        ("/routes/shop/a", None, Ok(true)),
        ("/routes/events/a", Some(route), Ok(false)),
        ("/pods/events/a", None, Ok(false)),
    ] {
        let decided = Filter::new(b"/", &[], Some("shop")).decide(key.as_bytes(), value);
        assert_eq!(decided, expected, "{key}");
    }
    let mut filter = Filter::new(b"/", &[], Some("jobs"));
    assert_eq!(filter.decide(b"/routes/shop/a", Some(route)), Ok(false));
    assert_eq!(filter.decide(b"/routes/jobs/a", None), Ok(true));
}

#[test]
fn a_kind_that_names_nothing_is_reported() {
    let mouse = br#"{"apiVersion":"x.io/v1","kind":"Mouse","metadata":{"uid":"1"}}"#;
    for (kind, is_known) in [
        ("Node", true),
        ("Mouse", true),
        ("gateways.x.io", true),
        ("pvc", false),
        ("Secrte", false),
        ("deployments.v1.apps", false),
        ("Mouse.x.io", false),
    ] {
        let mut filter = Filter::new(b"/", &["Pod".to_owned(), kind.to_owned()], Some("a"));
        filter.selects(b"/x.io/mice/a/b", Some(mouse));
        filter.selects(b"/x.io/gateways/other/b", None);
        filter.selects(b"compact_rev_key", None);
        let is_named = |text: String| text.contains(&kind.to_lowercase());
        assert_eq!(filter.omission().map(is_named), (!is_known).then_some(true));
    }
}

#[test]
fn a_float_keeps_its_digits() {
    let value = br#"{"apiVersion":"x.io/v1","kind":"A","x":92.24898108635563}"#;
    let object = decode(value).unwrap().unwrap();
    assert_eq!(json(&object.json, false).as_bytes(), value);
}
