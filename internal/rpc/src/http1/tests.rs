//! Connections over a pipe, in time that tests turn on by themselves.
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::stream;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, StreamBody};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::watch;
use tokio::time::sleep;

use super::target::Escaper;
use super::{Begun, serve};
use crate::DeadlineIo;
use crate::{Budget, HttpBody, HttpHandler, Peer, ShortWay, Stream};

/// Says which way a request took, and what it was.
struct Ways;

impl HttpHandler for Ways {
    fn handle(
        &self,
        request: Request<HttpBody>,
        _peer: Peer,
    ) -> Pin<Box<dyn Future<Output = Response<HttpBody>> + Send + '_>> {
        Box::pin(async {
            let (head, body) = request.into_parts();
            if head.uri == "/stream" {
                // Like a watch through the gateway: begins before the request has ended, and speaks much later.
                let events = stream::once(async {
                    body.collect().await?;
                    sleep(Duration::from_hours(1)).await;
                    Ok(Frame::data(Bytes::from("event;")))
                });
                return Response::new(StreamBody::new(events).boxed_unsync());
            }
            let length = body.collect().await.unwrap().to_bytes().len();
            let text = format!("long {} {length};", head.uri);
            let body = Full::from(text).map_err(|never| match never {});
            Response::new(body.boxed_unsync())
        })
    }

    fn short_way(&self) -> Option<&dyn ShortWay> {
        Some(self)
    }
}

impl ShortWay for Ways {
    fn takes(&self, method: &str, target: &str) -> bool {
        method != "HEAD" && target.starts_with("/short")
    }

    fn limit_bytes(&self) -> usize {
        10_000
    }

    fn answer<'a>(
        &'a self,
        request: Request<Bytes>,
        _peer: &'a Peer,
        answer: &'a mut Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = bool> + Send + 'a>> {
        Box::pin(async move {
            let text = format!("short {} {};", request.uri(), request.body().len());
            answer.extend(text.as_bytes());
            request.uri().query() != Some("no")
        })
    }
}

struct Client {
    line: DuplexStream,
    _stop: watch::Sender<bool>,
}

impl Client {
    fn new() -> Self {
        let (line, io) = duplex(1 << 20);
        let (stop, stopping) = watch::channel(false);
        let begun = Begun {
            before: BytesMut::new(),
            io: DeadlineIo::new(Stream::other(io), None, None),
        };
        let account = Arc::new(Budget::new(1 << 20)).account();
        tokio::spawn(serve(
            begun,
            Arc::new(Ways),
            Peer::default(),
            account,
            stopping,
        ));
        Self { line, _stop: stop }
    }

    async fn say(&mut self, text: &str) {
        self.line.write_all(text.as_bytes()).await.unwrap();
    }

    /// The next answer's text; empty if the server has hung up.
    async fn hear(&mut self) -> String {
        let mut heard = Vec::new();
        // Byte by byte: the next answer may be there already.
        while heard.last() != Some(&b';') {
            let Ok(byte) = self.line.read_u8().await else {
                break;
            };
            heard.push(byte);
        }
        let heard = String::from_utf8(heard).unwrap();
        heard.rsplit("\r\n").next().unwrap().to_owned()
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_request_takes_the_short_way_and_any_other_the_long_one() {
    let mut client = Client::new();
    for (request, answer) in [
        ("GET /short HTTP/1.1\r\n\r\n", "short /short 0;"),
        (
            "PUT /short HTTP/1.1\r\nContent-Length: 2\r\n\r\nab",
            "short /short 2;",
        ),
        (
            "GET /short HTTP/1.1\r\nConnection: Keep-Alive\r\n\r\n",
            "short /short 0;",
        ),
        // From here on hyper serves the connection.
        ("GET /other HTTP/1.1\r\n\r\n", "long /other 0;"),
        ("GET /short HTTP/1.1\r\n\r\n", "long /short 0;"),
    ] {
        client.say(request).await;
        assert_eq!(client.hear().await, answer);
    }
    for request in [
        "GET /short HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
        "GET /short?no HTTP/1.1\r\n\r\n",
        "PUT /short HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "GET /short HTTP/1.1\r\nConnection: close\r\n\r\n",
    ] {
        let mut client = Client::new();
        client.say(request).await;
        let answer = client.hear().await;
        assert!(answer.starts_with("long /short"), "{request}: {answer}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_may_come_in_parts_and_with_others_behind_it() {
    let mut client = Client::new();
    let body = "x".repeat(9000);
    client
        .say("PUT /short HTTP/1.1\r\nContent-Length: 9000\r\n\r\nxx")
        .await;
    sleep(Duration::from_hours(1)).await;
    client.say(&body[2..]).await;
    assert_eq!(client.hear().await, "short /short 9000;");
    let get = "GET /short HTTP/1.1\r\n\r\n";
    client
        .say(&[get, get, "GET /long HTTP/1.1\r\n\r\n"].concat())
        .await;
    for answer in ["short /short 0;", "short /short 0;", "long /long 0;"] {
        assert_eq!(client.hear().await, answer);
    }

    let mut too_long = Client::new();
    let head = "PUT /short HTTP/1.1\r\nContent-Length: 20000\r\n\r\n";
    too_long.say(&(head.to_owned() + &"x".repeat(20_000))).await;
    assert_eq!(too_long.hear().await, "long /short 20000;");
}

#[tokio::test(start_paused = true)]
async fn targets_are_escaped_on_a_reused_connection_but_bodies_are_not() {
    let mut client = Client::new();
    let get = "GET /a?b=\"c\" HTTP/1.1\r\n\r\n";
    for (framing, end) in [
        ("Content-Length: 25\r\n\r\n", ""),
        ("Transfer-Encoding: chunked\r\n\r\n19\r\n", "\r\n0\r\n\r\n"),
    ] {
        client.say(&format!("PUT /a HTTP/1.1\r\n{framing}")).await;
        sleep(Duration::from_secs(1)).await;
        client.say(&[get, end].concat()).await;
        assert_eq!(client.hear().await, "long /a 25;");
        for _ in 0..2 {
            client.say(get).await;
            assert_eq!(client.hear().await, "long /a?b=%22c%22 0;");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn split_and_pipelined_targets_are_escaped_but_bodies_are_not() {
    let get = "GET /a?b=\"c\" HTTP/1.1\r\n\r\n";
    for (framing, end) in [
        ("content-LENGTH:  025 \n\n", "\r\n"),
        ("Transfer-Encoding: chunked\r\n\r\n19\r\n", "\r\n0\r\n\r\n"),
        (
            "Transfer-Encoding: chunked\r\n\r\n19;a=\"b\"\r\n",
            "\r\n0\r\nA: b\r\n\r\n",
        ),
    ] {
        let input = format!("{get}PUT /<a> HTTP/1.1\r\n{framing}{get}{end}{get}");
        let mut client = Client::new();
        for size in 1..=input.len() {
            for part in input.as_bytes().chunks(size) {
                client.line.write_all(part).await.unwrap();
                sleep(Duration::from_millis(1)).await;
            }
            for answer in ["/a?b=%22c%22 0", "/%3Ca%3E 25", "/a?b=%22c%22 0"] {
                assert_eq!(client.hear().await, format!("long {answer};"), "{size}");
            }
        }
        client
            .say(&format!("GET /{} HTTP/1.1\r\n\r\n", "<".repeat(20_000)))
            .await;
        assert_eq!(
            client.hear().await,
            format!("long /{} 0;", "%3C".repeat(20_000))
        );
    }
}

#[test]
fn input_that_may_be_data_is_not_escaped() {
    for head in [
        "GET / HTTP/1.1\r\nUpgrade: websocket",
        "CONNECT a:1 HTTP/1.1",
        &format!("PUT / HTTP/1.1\r\nContent-Length: {:0200}", 19),
        "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\nContent-Length: 0\r\n\r\nff",
        "PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff",
    ] {
        let input = format!("{head}\r\n\r\nGET /< HTTP/1.1\r\n\r\n");
        assert_eq!(Escaper::default().escape(input.as_bytes()), None, "{head}");
    }
}

/// The end of a request that comes behind the beginning of its answer is no head.
#[tokio::test(start_paused = true)]
async fn a_stream_may_be_silent_for_longer_than_a_head_may_take() {
    let mut client = Client::new();
    client
        .say("POST /stream HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n")
        .await;
    sleep(Duration::from_secs(1)).await;
    client.say("0\r\n\r\n").await;
    assert_eq!(client.hear().await, "event;");
}

/// A proxy keeps connections for a minute, a monitor for as long as it does not ask.
#[tokio::test(start_paused = true)]
async fn a_kept_connection_may_rest_for_hours_but_half_a_head_may_not() {
    for path in ["/short", "/other"] {
        let mut client = Client::new();
        let request = format!("GET {path} HTTP/1.1\r\n\r\n");
        for _ in 0..3 {
            client.say(&request).await;
            assert!(client.hear().await.ends_with(" 0;"));
            sleep(Duration::from_hours(5)).await;
        }
        client.say(&request[..10]).await;
        assert_eq!(client.hear().await, "");
    }
}
