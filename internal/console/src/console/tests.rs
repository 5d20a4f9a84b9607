use http::header::{CONTENT_SECURITY_POLICY, LOCATION, ORIGIN};
use http_body_util::Full;
use varve_client::Config;
use varve_survey::Reply;

use super::*;
use crate::cluster::source::Told;

struct Silent;

impl Source for Silent {
    fn metrics(&self) -> Told<'_, Result<String, String>> {
        Box::pin(async { Err("no metrics".to_owned()) })
    }

    fn probe<'a>(&'a self, _: &'a str, _: &'a str) -> Told<'a, Option<Reply>> {
        Box::pin(async { None })
    }
}

/// A console whose cluster never answers: what is tested here is decided without it.
fn console(may_write: bool) -> Console {
    let (_, stop) = watch::channel(false);
    let client = Client::new(&Config::new(["127.0.0.1:1"])).expect("a client");
    let options = Options {
        client,
        source: Arc::new(Silent),
        may_write,
        hosts: vec!["etcd.example".to_owned()],
        stop,
    };
    Console::new(options).expect("random numbers")
}

async fn ask(
    console: &Console,
    host: &str,
    path: &str,
    form: Option<&str>,
    headers: &[(&str, &str)],
) -> Response<Body> {
    let method = if form.is_some() {
        Method::POST
    } else {
        Method::GET
    };
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, host);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let body = Full::new(Bytes::from(form.unwrap_or_default().to_owned()));
    let body = body.map_err(|never| match never {}).boxed_unsync();
    let answer = console
        .answer(request.body(body).expect("a request"), false)
        .await;
    assert!(
        answer.headers().contains_key(CONTENT_SECURITY_POLICY),
        "{path}"
    );
    answer
}

/// The seal of the forms that this console makes for who has no session.
async fn seal(console: &Console) -> String {
    let page = ask(console, "localhost", "/console/sign-in", None, &[]).await;
    let page = page.into_body().collect().await.expect("a page").to_bytes();
    let page = String::from_utf8_lossy(&page).into_owned();
    let (_, seal) = page.split_once("name=\"seal\" value=\"").expect("a seal");
    seal.split('"').next().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_name_that_may_be_a_strangers_is_not_answered() {
    let console = console(false);
    for (host, status) in [
        ("localhost:2379", StatusCode::OK),
        ("etcd.example", StatusCode::OK),
        ("evil.example:2379", StatusCode::MISDIRECTED_REQUEST),
        ("", StatusCode::MISDIRECTED_REQUEST),
    ] {
        let answer = ask(&console, host, "/console/style.css", None, &[]).await;
        assert_eq!(answer.status(), status, "{host}");
    }
}

#[tokio::test]
async fn only_a_form_of_this_session_and_origin_counts() {
    let console = console(true);
    let seal = seal(&console).await;
    let form = format!("seal={seal}");
    let sign_out = async |form: &str, headers: &[(&str, &str)]| {
        ask(
            &console,
            "localhost:1",
            "/console/sign-out",
            Some(form),
            headers,
        )
        .await
        .status()
    };
    let own = [
        (ORIGIN.as_str(), "http://localhost:1"),
        ("sec-fetch-site", "same-origin"),
    ];
    assert_eq!(sign_out(&form, &own).await, StatusCode::SEE_OTHER);
    assert_eq!(
        sign_out(&form, &[]).await,
        StatusCode::SEE_OTHER,
        "an old browser"
    );
    for headers in [
        [(ORIGIN.as_str(), "http://evil.example")],
        [(ORIGIN.as_str(), "http://localhost:2")],
        [(ORIGIN.as_str(), "null")],
        [("sec-fetch-site", "cross-site")],
        [("sec-fetch-site", "same-site")],
        // A seal for nobody does not count for somebody.
        [("cookie", "varve-console-1=alice!token")],
    ] {
        assert_eq!(
            sign_out(&form, &headers).await,
            StatusCode::FORBIDDEN,
            "{headers:?}"
        );
    }
    assert_eq!(sign_out("", &own).await, StatusCode::FORBIDDEN);
    for form in ["write", "delete", "revoke", "disarm", "review", "undo"] {
        let path = format!("/console/{form}");
        let answer = ask(&console, "localhost:1", &path, Some("key64=YQ=="), &own).await;
        assert_eq!(answer.status(), StatusCode::FORBIDDEN, "{form}");
    }
}

#[tokio::test]
async fn a_console_that_only_shows_things_changes_none() {
    let console = console(false);
    let form = format!("seal={}&key64=YQ==&seen=0", seal(&console).await);
    for path in ["write", "delete", "revoke", "disarm", "review", "undo"] {
        let path = format!("/console/{path}");
        let answer = ask(&console, "localhost", &path, Some(&form), &[]).await;
        assert_eq!(answer.status(), StatusCode::FORBIDDEN, "{path}");
    }
}

#[tokio::test]
async fn links_work_from_every_path() {
    let answer = ask(&console(false), "localhost", "/console", None, &[]).await;
    assert_eq!(
        answer
            .headers()
            .get(LOCATION)
            .map(http::HeaderValue::as_bytes),
        Some(&b"console/"[..])
    );
    assert!(Console::serves("/console/keys") && !Console::serves("/consoles"));
}
