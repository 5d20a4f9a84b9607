use std::collections::BTreeSet;

use protox::prost_reflect::{Kind, MessageDescriptor};

use super::draw::{Field, Message};
use super::*;

fn methods() -> Vec<MethodDescriptor> {
    let services = schema::services().unwrap();
    services
        .iter()
        .flat_map(ServiceDescriptor::methods)
        .collect()
}

fn declared(message: &MessageDescriptor, fields: &mut BTreeSet<String>) {
    for field in message.fields() {
        if fields.insert(field.full_name().to_owned())
            && let Kind::Message(inner) = field.kind()
        {
            declared(&inner, fields);
        }
    }
}

fn drawn(message: &Message, fields: &mut BTreeSet<String>) {
    for (field, value) in message {
        fields.insert(field.full_name().to_owned());
        if let Field::Message(inner) = value {
            drawn(inner, fields);
        }
    }
}

#[test]
fn every_method_and_field_is_drawn() {
    let rng = &mut Rng::with_seed(1);
    let generator = Generator::new(NonZero::new(2000).unwrap()).unwrap();
    let requests: Vec<_> = (0..8).flat_map(|_| generator.generate(rng)).collect();
    let (mut expected, mut found) = Default::default();
    for method in methods() {
        assert!(
            requests
                .iter()
                .any(|request| request.method() == method.name()),
            "{}",
            method.name()
        );
        declared(&method.input(), &mut expected);
        for _ in 0..200 {
            let mut drawer = Drawer {
                rng,
                revision: 5,
                form: Form::Canonical,
            };
            drawn(&drawer.message(&method.input(), 0), &mut found);
        }
    }
    assert_eq!(found, expected);
}

#[test]
fn legal_encodings_have_the_same_meaning() {
    let rng = &mut Rng::with_seed(1);
    let input = schema::method("Txn").unwrap().input();
    let mut unusual = 0;
    for _ in 0..300 {
        let message = Drawer {
            rng,
            revision: 5,
            form: Form::Canonical,
        }
        .message(&input, 0);
        let canonical = encode::protobuf(rng, &message, Form::Canonical);
        let other = encode::protobuf(rng, &message, Form::Unusual);
        let json = serde_json::from_str(&encode::json(rng, &message, Form::Canonical)).unwrap();
        let expected = schema::decode(&input, &canonical).unwrap();
        assert_eq!(schema::decode(&input, &other).unwrap(), expected);
        assert_eq!(
            schema::decode(&input, &schema::encode(&input, &json).unwrap()).unwrap(),
            expected
        );
        unusual += usize::from(other != canonical);
        if !message.is_empty() {
            assert!(
                schema::decode(&input, &encode::protobuf(rng, &message, Form::Mistyped)).is_err()
            );
        }
    }
    assert!(unusual > 200);
}

#[test]
fn gateway_paths() {
    for (method, path) in [
        ("DeleteRange", "/v3/kv/deleterange"),
        ("LeaseTimeToLive", "/v3/lease/timetolive"),
        ("MemberAdd", "/v3/cluster/member/add"),
        ("AuthEnable", "/v3/auth/enable"),
        ("Authenticate", "/v3/auth/authenticate"),
        ("UserGrantRole", "/v3/auth/user/grant"),
        ("Lock", "/v3/lock/lock"),
    ] {
        assert_eq!(schema::gateway_path(&schema::method(method).unwrap()), path);
    }
}
