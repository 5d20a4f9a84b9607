use super::{Discovery, Flags, read};

fn flag<T: From<String>>(text: &str) -> Option<T> {
    Some(text.to_owned().into())
}

fn refused(flags: Flags, static_cluster: bool, text: &str) {
    let error = read(&flags, static_cluster).unwrap_err().to_string();
    assert!(error.contains(text), "{error}");
}

#[test]
fn one_way_is_chosen_and_its_flags_come_together() {
    let url = || Flags {
        discovery: flag("http://a/b"),
        ..Default::default()
    };
    refused(url(), true, "multiple discovery or bootstrap flags are set");
    let both = Flags {
        discovery_srv: flag("a"),
        ..url()
    };
    refused(both, false, "multiple discovery or bootstrap flags are set");
    let token = Flags {
        discovery_token: flag("t"),
        ..Default::default()
    };
    refused(
        token,
        false,
        "both --discovery-token and --discovery-endpoints must be set",
    );
    let mixed = Flags {
        discovery_proxy: flag("p"),
        discovery_user: flag("u"),
        ..url()
    };
    refused(mixed, false, "both v2 discovery settings");
    assert!(matches!(
        read(&url(), false),
        Ok(Some(Discovery::Url { .. }))
    ));
    let empty = Flags {
        discovery: flag(""),
        discovery_srv: flag(""),
        ..Default::default()
    };
    assert!(read(&empty, true).unwrap().is_none());
}

#[test]
fn the_client_is_what_the_flags_say() {
    let flags = Flags {
        discovery_endpoints: flag("a:1,b:2"),
        discovery_token: flag("t"),
        discovery_user: flag("root:x:y"),
        discovery_cacert: flag("ca.pem"),
        ..Default::default()
    };
    let Some(Discovery::Endpoints { client, token }) = read(&flags, false).unwrap() else {
        panic!("not by endpoints");
    };
    assert_eq!(token, "t");
    assert_eq!(client.endpoints, ["a:1", "b:2"]);
    assert_eq!(client.user, Some(("root".to_owned(), "x:y".to_owned())));
    assert_eq!(
        client.tls.unwrap().trusted_ca.unwrap().to_str(),
        Some("ca.pem")
    );
    assert_eq!(client.dial_timeout.as_secs(), 2);
}
