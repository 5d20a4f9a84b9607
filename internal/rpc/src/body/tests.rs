use std::sync::Arc;

use tokio::sync::oneshot;
use varve_proto::rpc::Code;

use super::*;
use crate::{Account, Budget, MessageBuilder, ResponseSink};

fn account() -> Arc<Account> {
    Arc::new(Budget::default()).account()
}

fn message(content: &[u8]) -> EncodedMessage {
    let mut builder = MessageBuilder::with_capacity(0);
    builder.push(Bytes::copy_from_slice(content));
    builder.finish()
}

fn run<F: Future>(test: F) -> F::Output {
    tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap()
        .block_on(test)
}

async fn all(mut answer: ResponseStream) -> (Vec<u8>, Result<(), Status>) {
    let mut data = Vec::new();
    loop {
        match std::future::poll_fn(|cx| answer.poll_next(cx)).await {
            Part::Message(head, tail) => data.extend([&[head], &tail[..]].concat().concat()),
            Part::End(outcome) => return (data, outcome),
        }
    }
}

#[test]
fn a_stream_gives_everything_sent_before_its_handler_ended() {
    run(async {
        let (sink, receiver) = ResponseSink::new(account());
        let kept = sink.clone();
        let handler = tokio::spawn(async move {
            for content in [b"1", b"2", b"3"] {
                sink.send(message(content)).await?;
            }
            Err(Status::new(Code::OutOfRange, "enough"))
        });
        let (data, outcome) = all(ResponseStream::new(receiver, handler)).await;
        let wanted = [b"1", b"2", b"3"].map(|content| [&[0, 0, 0, 0, 1][..], content].concat());
        assert_eq!(data, wanted.concat());
        assert_eq!(outcome, Err(Status::new(Code::OutOfRange, "enough")));
        // A sink that outlives the handler sends no more.
        assert!(kept.send(message(b"4")).await.is_err());
    });
}

#[test]
fn dropping_the_answer_ends_the_handler() {
    struct Signal(Option<oneshot::Sender<()>>);
    impl Drop for Signal {
        fn drop(&mut self) {
            self.0.take().unwrap().send(()).unwrap();
        }
    }
    run(async {
        let (dropped, was_dropped) = oneshot::channel();
        let signal = Signal(Some(dropped));
        let (sink, receiver) = ResponseSink::new(account());
        let handler = tokio::spawn(async move {
            let _signal = signal;
            std::future::pending().await
        });
        drop(ResponseStream::new(receiver, handler));
        was_dropped.await.unwrap();
        sink.closed().await;
    });
}

#[test]
fn a_full_sink_gives_the_message_back() {
    let (sink, receiver) = ResponseSink::new(account());
    while sink.try_send(message(b"x")).is_ok() {}
    let refused = sink.try_send(message(b"y"));
    assert!(
        matches!(refused, Err(crate::TrySendError::Full(_))),
        "{refused:?}"
    );
    drop(receiver);
    let refused = sink.try_send(message(b"y"));
    assert!(
        matches!(refused, Err(crate::TrySendError::Closed)),
        "{refused:?}"
    );
}
