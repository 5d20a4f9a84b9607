//! Every page, as different people see it.
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;

use fantoccini::Locator;
use fantoccini::key::Key;

use crate::browser::Browser;
use crate::data::{INCIDENT_VIEWS, ask_for_users, fill, stage_incident};
use crate::server::Server;
use crate::visitor::Visitor;

/// Name and link of every page that only shows something.
const PAGES: [(&str, &str); 20] = [
    ("overview", ""),
    ("keys", "keys"),
    ("keys-in-a-folder", "keys?prefix=data/001/"),
    ("keys-hostile", "keys?prefix=hostile/"),
    ("search", "keys?contains=/0001"),
    ("search-hostile", "keys?contains=%22%3E%3Cimg"),
    ("key-json", "key?key=app/config.json"),
    ("key-then", "key?key=app/config.json&revision=5"),
    ("key-kubernetes", "key?key=registry/pods/shop/web-0"),
    (
        "key-markup",
        "key?key=hostile/%3Cscript%3Ehacked%3D1%3C/script%3E",
    ),
    ("key-bytes", "key?key=hostile/%ff%00%1b%5b31m%0a"),
    ("key-long", "key?key=big"),
    ("space", "space"),
    ("watch", "watch?prefix=app/"),
    ("leases", "leases"),
    ("requests", "requests"),
    ("space-estimated", "space?prefix=app/&by=."),
    (
        "undo-hostile",
        "undo?prefix=hostile/&revision=1&delete_new=on",
    ),
    ("edit", "edit?key=app/motd"),
    ("delete", "delete?key=app/motd"),
];
/// Keys in the stores of the tests.
const KEYS: usize = 2_000;
/// Everything together, files included, may have so many bytes.
const ALL_BYTES: f64 = 250e3;

/// Opens a page and looks whether it is as it should be; its bytes.
async fn visit(
    server: &Server,
    browser: &Browser,
    (name, link): (&str, &str),
    who: &str,
    width: u32,
    is_dark: bool,
) -> f64 {
    browser.look(width, is_dark).await;
    browser.page.goto(&server.page(link)).await.unwrap();
    let state = browser.ask(
        "[window.hacked === undefined, document.scripts.length, document.images.length, \
         document.documentElement.scrollWidth <= innerWidth]",
    );
    assert_eq!(
        state.await,
        serde_json::json!([true, 1, 0, true]),
        "{who}: {name} at {width}"
    );
    let complaints = browser.complaints().await;
    assert!(complaints.is_empty(), "{who}: {name}: {complaints:?}");
    let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
        .parent()
        .unwrap()
        .join("console");
    std::fs::create_dir_all(&folder).unwrap();
    let scheme = if is_dark { "dark" } else { "light" };
    browser
        .picture(&folder.join(format!("{who}-{name}-{width}-{scheme}.png")))
        .await;
    let paint = browser
        .ask("performance.getEntriesByType('paint')[0]?.startTime ?? -1")
        .await;
    let bytes = browser
        .ask("performance.getEntriesByType('navigation')[0].decodedBodySize")
        .await;
    let bytes = bytes.as_f64().unwrap();
    eprintln!(
        "{who}: {name} at {width}: first paint after {:.0} ms, {bytes} bytes",
        paint.as_f64().unwrap()
    );
    bytes
}

/// `VARVE_CONSOLE_KEYS`: keys in the store; times are printed, never asserted.
#[tokio::test]
#[ignore = "needs Chromium and ChromeDriver"]
async fn every_page_is_whole_quiet_and_harmless() {
    let server = Server::start().await;
    let browser = Browser::start().await.unwrap();
    let keys = std::env::var("VARVE_CONSOLE_KEYS")
        .ok()
        .and_then(|keys| keys.parse().ok());
    fill(&server.client(), keys.unwrap_or(KEYS)).await;
    let mut bytes = 0.0;
    for page in PAGES {
        bytes += visit(&server, &browser, page, "anyone", 1280, false).await;
        visit(&server, &browser, page, "anyone", 375, true).await;
    }
    // The side menu leaves the least room for the members just above the narrow layouts.
    for width in [740, 970] {
        visit(&server, &browser, PAGES[0], "anyone", width, false).await;
    }
    let files = "performance.getEntriesByType('resource').reduce((sum, file) => sum + file.decodedBodySize, 0)";
    bytes += browser.ask(files).await.as_f64().unwrap();
    assert!(bytes < ALL_BYTES, "{bytes} bytes");

    // Figures come by themselves, and changes as they happen.
    browser.page.goto(&server.page("")).await.unwrap();
    browser
        .until("document.querySelector('[data-now=keys]').textContent.length > 3")
        .await;
    browser
        .until("document.querySelector('[data-chart=sizes] .s1').getBBox().width > 0")
        .await;
    browser
        .page
        .goto(&server.page("watch?prefix=app/"))
        .await
        .unwrap();
    browser
        .until("document.querySelector('[data-status]').textContent.startsWith('Watching')")
        .await;
    server.client().put("app/<b>new", "<i>value").await.unwrap();
    browser
        .until("document.querySelector('.changes .name')?.textContent === 'app/<b>new'")
        .await;

    // A key is written and confirmed without a mouse.
    browser.page.goto(&server.page("edit")).await.unwrap();
    let focused = browser.page.active_element().await.unwrap();
    let tab = char::from(Key::Tab);
    focused
        .send_keys(&format!(
            "typed/key{tab}first\nsecond{tab}{}",
            char::from(Key::Enter)
        ))
        .await
        .unwrap();
    browser
        .page
        .wait()
        .for_element(Locator::Css("form[action=write]"))
        .await
        .unwrap();
    let enter = char::from(Key::Enter).to_string();
    browser
        .page
        .active_element()
        .await
        .unwrap()
        .send_keys(&enter)
        .await
        .unwrap();
    browser
        .page
        .wait()
        .for_element(Locator::Css(".history"))
        .await
        .unwrap();
    let written = server.client().get("typed/key").await.unwrap();
    assert_eq!(written.kvs[0].value, "first\nsecond");
    assert!(browser.complaints().await.is_empty());
}

async fn sign_in(browser: &Browser, name: &str, password: &str) {
    let form = browser.page.form(Locator::Css("main form")).await.unwrap();
    form.set_by_name("user", name).await.unwrap();
    form.set_by_name("password", password).await.unwrap();
    form.submit_with(Locator::Css("main button")).await.unwrap();
}

#[tokio::test]
#[ignore = "needs Chromium and ChromeDriver"]
async fn users_sign_in_and_see_what_they_may_see() {
    let server = Server::start_audited().await;
    let browser = Browser::start().await.unwrap();
    fill(&server.client(), KEYS).await;
    ask_for_users(&server.client()).await;

    browser
        .page
        .goto(&server.page("keys?prefix=app/"))
        .await
        .unwrap();
    sign_in(&browser, "alice", "wrong").await;
    browser
        .page
        .wait()
        .for_element(Locator::Css("[role=alert]"))
        .await
        .unwrap();
    sign_in(&browser, "alice", "pw").await;
    browser
        .page
        .wait()
        .for_element(Locator::Css(".rows"))
        .await
        .unwrap();
    assert!(
        browser
            .page
            .current_url()
            .await
            .unwrap()
            .as_str()
            .ends_with("keys?prefix=app/")
    );
    // The browser tells of each refusal by its status, which is what it is for.
    browser.complaints().await;
    visit(&server, &browser, ("keys", "keys"), "alice", 375, false).await;
    let shown = browser
        .ask("document.querySelector('.rows').textContent.trim()")
        .await;
    assert_eq!(shown, "app/", "the way to what she may read");
    browser
        .page
        .goto(&server.page("key?key=big"))
        .await
        .unwrap();
    assert_eq!(
        browser
            .page
            .find(Locator::Css("h1"))
            .await
            .unwrap()
            .text()
            .await
            .unwrap(),
        "Permission denied"
    );
    let cookie = browser.ask("document.cookie").await;
    assert_eq!(cookie, "", "out of reach of scripts");
    browser.complaints().await;

    browser
        .page
        .find(Locator::Css("form[action=sign-out] button"))
        .await
        .unwrap()
        .click()
        .await
        .unwrap();
    browser
        .page
        .wait()
        .for_element(Locator::Css("[name=password]"))
        .await
        .unwrap();
    visit(
        &server,
        &browser,
        ("sign-in", "sign-in"),
        "nobody",
        1280,
        true,
    )
    .await;
    visit(
        &server,
        &browser,
        ("sign-in", "sign-in"),
        "nobody",
        375,
        false,
    )
    .await;
    sign_in(&browser, "root", "pw").await;
    browser
        .page
        .wait()
        .for_element(Locator::Css("nav"))
        .await
        .unwrap();
    for page in PAGES {
        visit(&server, &browser, page, "root", 1280, true).await;
        visit(&server, &browser, page, "root", 375, false).await;
    }
    Box::pin(investigate_an_incident(&server, &browser)).await;
}

/// Checks that root sees markup in user names and keys as text, undoes a deletion, and that alice sees neither.
async fn investigate_an_incident(server: &Server, browser: &Browser) {
    let _watcher = stage_incident(server).await;
    let text = async || {
        browser
            .ask("document.body.textContent")
            .await
            .as_str()
            .unwrap()
            .to_owned()
    };
    // The audit log is written asynchronously, so wait for it without the browser.
    let mut root = Visitor::signed_in(&server.address, "root").await;
    for (name, link, expected) in INCIDENT_VIEWS {
        root.until(link, |page| expected.iter().all(|part| page.has(part)))
            .await;
        visit(server, browser, (name, link), "incident", 1280, false).await;
        visit(server, browser, (name, link), "incident", 375, true).await;
        let shown = text().await;
        assert!(
            expected.iter().all(|part| shown.contains(part)),
            "{name}: {shown}"
        );
    }

    let click = async |selector: &str| {
        let element = browser
            .page
            .wait()
            .for_element(Locator::Css(selector))
            .await;
        element.unwrap().click().await.unwrap();
    };
    browser
        .page
        .goto(&server.page("key?key=app/gone"))
        .await
        .unwrap();
    click(".head a[href^=undo]").await;
    click("#outcome button").await;
    browser
        .until("document.querySelector('#outcome h2')?.textContent === 'Undo complete'")
        .await;
    let restored = server.client_as("root").get("app/gone").await.unwrap();
    assert_eq!(restored.kvs[0].value, "last words");

    click("form[action=sign-out] button").await;
    browser
        .until("document.querySelector('[name=password]') !== null")
        .await;
    sign_in(browser, "alice", "pw").await;
    browser
        .until("document.querySelector('.who .user')?.textContent === 'alice'")
        .await;
    for (name, link, _) in INCIDENT_VIEWS {
        browser.page.goto(&server.page(link)).await.unwrap();
        let shown = text().await;
        assert!(
            !shown.contains("mallory") && !shown.contains("onerror"),
            "{name}: {shown}"
        );
    }
}

#[tokio::test]
async fn pages_of_other_sites_cannot_read_it() {
    let server = Server::start().await;
    let mut stream = TcpStream::connect(&server.address).unwrap();
    let address = &server.address;
    let request = format!(
        "GET /console/sign-in HTTP/1.1\r\nHost: {address}\r\nOrigin: http://evil.example\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(
        answer.starts_with("HTTP/1.1 200") && answer.contains("name=\"seal\""),
        "{answer}"
    );
    assert!(
        !answer.to_lowercase().contains("access-control-allow"),
        "{answer}"
    );
}

#[tokio::test]
#[ignore = "needs Chromium and ChromeDriver"]
async fn an_open_overview_has_axes_and_notices_that_its_member_is_gone() {
    let server = Server::start().await;
    let browser = Browser::start().await.unwrap();
    browser.page.goto(&server.page("")).await.unwrap();
    let text = |selector: &str| format!("document.querySelector('{selector}').textContent");
    browser
        .until(&(text(".axis.y span") + ".endsWith('/s')"))
        .await;
    browser.until(&(text(".axis.x") + ".endsWith('UTC')")).await;
    drop(server);
    browser
        .until(&(text(".state") + ".endsWith('unknown')"))
        .await;
    browser
        .until("document.querySelector('[data-live=members].stale') !== null")
        .await;
}
