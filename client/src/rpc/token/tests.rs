use std::cell::Cell;

use futures_util::FutureExt as _;
use http::HeaderValue;

use super::{INVALID_TOKEN, NO_USER, OLD_REVISION, Tokens};
use crate::rpc::status::{Code, Status};

/// Gets a token where the server gives `fresh`; tells whether the server was asked.
fn get(tokens: &Tokens, fresh: Option<&'static str>) -> (Option<HeaderValue>, bool) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    let asked = Cell::new(false);
    let ask = async |_: (String, String)| {
        asked.set(true);
        Ok(fresh.map(HeaderValue::from_static))
    };
    let token = runtime.block_on(tokens.get(ask)).unwrap();
    (token, asked.get())
}

fn refusal(text: &'static str) -> Status {
    Status::new(Code::Unauthenticated, text)
}

#[test]
fn a_token_is_asked_for_once_and_again_when_it_is_refused() {
    let tokens = Tokens::new(Some(("root".to_owned(), "x".to_owned())));
    let (first, second) = (HeaderValue::from_static("1"), HeaderValue::from_static("2"));
    assert_eq!(get(&tokens, Some("1")), (Some(first.clone()), true));
    assert_eq!(get(&tokens, Some("2")), (Some(first.clone()), false));
    assert!(tokens.renews(&refusal(INVALID_TOKEN), Some(&first)));
    assert_eq!(get(&tokens, Some("2")), (Some(second.clone()), true));
    // Another call was refused with the old one: the new one stays.
    assert!(tokens.renews(&refusal(INVALID_TOKEN), Some(&first)));
    assert_eq!(get(&tokens, Some("3")), (Some(second), false));
    assert!(!tokens.renews(&refusal("etcdserver: permission denied"), None));
}

#[test]
fn a_cluster_that_learns_to_ask_is_answered() {
    let tokens = Tokens::new(Some(("root".to_owned(), "x".to_owned())));
    assert_eq!(get(&tokens, None), (None, true));
    assert_eq!(get(&tokens, None), (None, false));
    assert!(tokens.renews(&refusal(NO_USER), None));
    assert!(get(&tokens, Some("1")).1);
}

#[test]
fn a_client_without_a_user_only_repeats() {
    let tokens = Tokens::new(None);
    assert_eq!(get(&tokens, Some("1")), (None, false));
    assert!(tokens.renews(&refusal(OLD_REVISION), None));
    assert!(!tokens.renews(&refusal(INVALID_TOKEN), None));
}

#[tokio::test]
async fn debug_hides_passwords_and_tokens() {
    let token = || HeaderValue::from_static("hunter2");
    let config = crate::Config {
        user: Some(("alice".to_owned(), "hunter2".to_owned())),
        ..crate::Config::new(["unix://unused"])
    };
    let tokens = Tokens::new(config.user.clone());
    tokens.get(|_| async { Ok(Some(token())) }).await.unwrap();
    let client = crate::Client::new(&config).unwrap().with_token(token());
    let shown = format!("{config:?} {tokens:?} {client:?}");
    assert!(
        shown.contains("alice") && !shown.contains("hunter2"),
        "{shown}"
    );
}

#[tokio::test(start_paused = true)]
async fn logins_take_turns_and_a_retry_starves_no_waiter() {
    let tokens = Tokens::new(Some(("root".to_owned(), "x".to_owned())));
    let hang = |_: (String, String)| std::future::pending();
    let fail = async |_: (String, String)| Err(refusal("wrong password").into());
    tokens.get(fail).await.unwrap_err();
    let mut first = Box::pin(tokens.get(hang));
    let mut waiter = Box::pin(tokens.get(fail));
    assert!(first.as_mut().now_or_never().is_none());
    assert!(waiter.as_mut().now_or_never().is_none());
    drop(first);
    let mut retry = Box::pin(tokens.get(hang));
    assert!(retry.as_mut().now_or_never().is_none());
    assert!(matches!(waiter.now_or_never(), Some(Err(_))));
}

#[test]
fn the_auth_stores_own_error_texts_renew_the_token() {
    let tokens = Tokens::new(Some(("root".to_owned(), "password".to_owned())));
    for text in [
        "auth: invalid auth token",
        "auth: revision in header is old",
        "auth: user name is empty",
    ] {
        assert!(tokens.renews(&refusal(text), None), "{text}");
    }
    assert!(!tokens.renews(&refusal("auth: permission denied"), None));
}
