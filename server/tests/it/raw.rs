//! gRPC calls with arbitrary bytes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::uri::PathAndQuery;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Endpoint;
use tonic::{Request, Status};
use varve_proto::rpc::Method;
use varve_proto::wire;

use crate::client::block_on;
use crate::cluster::group::Group;

/// Sends and takes messages as they are, since a client's own codec refuses nested answers.
#[derive(Debug, Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

pub(crate) async fn call(url: String, method: Method, message: Bytes) -> Result<Bytes, Status> {
    let channel = Endpoint::from_shared(url).unwrap().connect().await.unwrap();
    let mut client = Grpc::new(channel);
    client.ready().await.unwrap();
    let path = PathAndQuery::from_static(method.path());
    Ok(client
        .unary(Request::new(message), path, Raw)
        .await?
        .into_inner())
}

/// Sends the concatenation of `parts` to a member, without credentials.
pub(crate) fn send(
    group: &Group,
    seat: usize,
    method: Method,
    parts: &[&[u8]],
) -> Result<Bytes, Status> {
    block_on(call(
        group.seats[seat].client_url(),
        method,
        parts.concat().into(),
    ))
}

/// A length-delimited field that contains the concatenation of `parts`.
pub(crate) fn field(number: u32, parts: &[&[u8]]) -> Vec<u8> {
    let mut out = BytesMut::new();
    wire::put_len_delimited(&mut out, number, &parts.concat());
    out.into()
}

/// A transaction's operation that puts a key.
pub(crate) fn put_op(key: &str, value: &str) -> Vec<u8> {
    field(
        2,
        &[&field(1, &[key.as_bytes()]), &field(2, &[value.as_bytes()])],
    )
}
