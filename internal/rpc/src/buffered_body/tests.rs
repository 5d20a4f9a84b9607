use std::convert::Infallible;

use http_body::Frame;
use http_body_util::StreamBody;

use super::*;

fn body(pieces: &[&'static str]) -> HttpBody {
    let frames: Vec<_> = pieces
        .iter()
        .map(|piece| Ok::<_, Infallible>(Frame::data(Bytes::from(*piece))))
        .collect();
    let body = StreamBody::new(futures_util::stream::iter(frames));
    body.map_err(Into::into).boxed_unsync()
}

#[tokio::test]
async fn a_body_is_read_up_to_its_limit() {
    for pieces in [&[][..], &["abc"], &["a", "", "bc"], &["", "ab", "c"]] {
        let expected = pieces.concat();
        let read = read_whole(body(pieces), 3).await.unwrap();
        assert_eq!(read, expected);
        let longer = read_whole(body(pieces), 2).await;
        assert_eq!(
            matches!(longer, Err(BodyError::TooLarge)),
            !pieces.is_empty()
        );
    }
}
