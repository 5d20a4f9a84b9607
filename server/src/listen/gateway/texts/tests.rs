use futures_util::{FutureExt as _, stream};
use varve_proto::etcdserverpb::LeaseKeepAliveRequest;
use varve_proto::prost::Message as _;

use super::*;

type Outcome = Result<Option<i64>, Status>;

/// What is read of `text` when it arrives in pieces of this length.
fn read(text: &str, piece: usize, limit_bytes: usize) -> Vec<Outcome> {
    let pieces: Vec<_> = text
        .as_bytes()
        .chunks(piece)
        .map(|piece| Ok::<_, ()>(Bytes::copy_from_slice(piece)))
        .collect();
    let message = json::method("etcdserverpb.Lease", "LeaseKeepAlive")
        .unwrap()
        .request;
    let mut texts = Texts::new(
        stream::iter(pieces),
        message,
        Dialect::Jsonpb,
        Code::InvalidArgument,
        limit_bytes,
        ReadBudget::new(
            std::sync::Arc::new(varve_rpc::Budget::default()).account(),
            limit_bytes,
        ),
    );
    let mut outcomes = Vec::new();
    loop {
        let next = texts.next().now_or_never().unwrap();
        let next = next.map(|found| found.map(|m| LeaseKeepAliveRequest::decode(m).unwrap().id));
        let is_last = !matches!(next, Ok(Some(_)));
        outcomes.push(next);
        if is_last {
            return outcomes;
        }
    }
}

#[test]
fn messages_are_found_however_they_arrive() {
    let text = " {\"ID\":\"1\"}{\"ID\":2}\n{ \"unknown\" : {} }\n";
    for piece in 1..=text.len() {
        assert_eq!(
            read(text, piece, 100),
            [Ok(Some(1)), Ok(Some(2)), Ok(Some(0)), Ok(None)]
        );
    }
    assert_eq!(read("", 1, 100), [Ok(None)]);
}

#[test]
fn what_is_no_message_is_refused() {
    let refused = |text| Err(Status::new(Code::InvalidArgument, text));
    assert_eq!(
        read("{\"ID\":1} x", 3, 100),
        [
            Ok(Some(1)),
            refused("invalid character 'x' looking for beginning of value")
        ]
    );
    assert_eq!(read("{\"ID\":1", 3, 100), [refused("unexpected EOF")]);
}

#[test]
fn neither_a_text_nor_its_message_may_be_too_long() {
    let too_long = |text| [Err(Status::new(Code::ResourceExhausted, text))];
    assert_eq!(
        read(r#"{"ID":"1000000"}"#, 100, 3),
        too_long("grpc: received message larger than max (4 vs. 3)")
    );
    assert_eq!(
        read(&" ".repeat(1000), 1, 10),
        too_long("grpc: received message larger than max (21 vs. 10)")
    );
}
