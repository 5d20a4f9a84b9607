use varve_client::proto::prost::encoding::{WireType, encode_key, encode_varint};

use super::{encryption, open};

/// A message of fields that hold bytes.
fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut message = Vec::new();
    for (number, bytes) in fields {
        encode_key(*number, WireType::LengthDelimited, &mut message);
        encode_varint(bytes.len() as u64, &mut message);
        message.extend_from_slice(bytes);
    }
    message
}

/// A pod as the API server writes it.
fn pod() -> Vec<u8> {
    let label = message(&[(1, b"app"), (2, b"web")]);
    let metadata = message(&[(1, b"web-0"), (3, b"shop"), (5, b"6c1e"), (11, &label)]);
    let container = message(&[(1, b"nginx"), (2, b"nginx:1.29")]);
    let pod = message(&[(1, &metadata), (2, &message(&[(2, &container)]))]);
    let kind = message(&[(1, b"v1"), (2, b"Pod")]);
    [
        b"k8s\0".as_slice(),
        &message(&[(1, &kind), (2, &pod), (3, b""), (4, b"")]),
    ]
    .concat()
}

#[test]
fn an_object_tells_what_it_is() {
    let object = open(&pod()).expect("an envelope");
    let said = [
        &object.api_version,
        &object.kind,
        &object.name,
        &object.namespace,
        &object.uid,
    ];
    assert_eq!(said, ["v1", "Pod", "web-0", "shop", "6c1e"]);
    assert_eq!(object.labels, [("app".to_owned(), "web".to_owned())]);
    assert!(
        object
            .outline
            .iter()
            .any(|line| line.text == "\"nginx:1.29\"")
    );
}

#[test]
fn an_envelope_that_was_cut_is_none() {
    let pod = pod();
    for end in 0..pod.len() {
        // Behind the type, and where only the empty fields at the end are missing, a message ends.
        let type_end = 4 + 2 + message(&[(1, b"v1"), (2, b"Pod")]).len();
        let is_whole = [type_end, pod.len() - 4, pod.len() - 2].contains(&end);
        assert_eq!(
            open(&pod[..end]).is_some(),
            is_whole,
            "{end} of {}",
            pod.len()
        );
    }
}

#[test]
fn a_flipped_byte_never_panics() {
    let pod = pod();
    for at in 0..pod.len() {
        for bit in 0..8 {
            let mut flipped = pod.clone();
            flipped[at] ^= 1 << bit;
            let object = open(&flipped);
            assert!(at >= 4 || object.is_none());
        }
    }
}

#[test]
fn encrypted_values_say_how() {
    let value = b"k8s:enc:aescbc:v1:key1:\x8f\x02\x99";
    assert_eq!(encryption(value).as_deref(), Some("aescbc, v1, key1"));
    assert_eq!(encryption(b"k8s:enc:x"), None);
}
