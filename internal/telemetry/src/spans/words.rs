//! How the span of a call is described: in the words of etcd 3.6, or in those of 3.7, whose library renamed them all.
//!
//! Source: `otelgrpc` of opentelemetry-go-contrib, 0.60 and 0.68.

use std::net::SocketAddr;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use varve_proto::rpc::Code;
use varve_rpc::RequestCtx;

use super::attribute;

/// Which words are used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Words {
    Of36,
    Of37,
}

impl Words {
    /// The attributes that are known when a call begins.
    pub(super) fn begun(self, ctx: &RequestCtx) -> Vec<KeyValue> {
        let (service, name) = (ctx.method.service(), ctx.method.name());
        let (mut attributes, names, address) = match self {
            Self::Of36 => (
                vec![
                    attribute::text("rpc.service", service),
                    attribute::text("rpc.method", name),
                    attribute::text("rpc.system", "grpc"),
                ],
                ["net.sock.peer.addr", "net.sock.peer.port"],
                ctx.peer.address,
            ),
            Self::Of37 => (
                vec![
                    attribute::text("rpc.method", &format!("{service}/{name}")),
                    attribute::text("rpc.system.name", "grpc"),
                ],
                ["server.address", "server.port"],
                ctx.peer.local,
            ),
        };
        attributes.extend(address.into_iter().flat_map(|address| at(names, address)));
        attributes
    }

    /// The attribute that says how it ended.
    pub(super) fn ended(self, code: Code) -> KeyValue {
        match self {
            Self::Of36 => attribute::number("rpc.grpc.status_code", code as i64),
            Self::Of37 => attribute::text("rpc.response.status_code", &canonical(code)),
        }
    }
}

fn at([ip, port]: [&str; 2], address: SocketAddr) -> [KeyValue; 2] {
    [
        attribute::text(ip, &address.ip().to_string()),
        attribute::number(port, address.port().into()),
    ]
}

/// A code's name in capitals, such as `NOT_FOUND`.
fn canonical(code: Code) -> String {
    if code == Code::Canceled {
        return "CANCELLED".to_owned();
    }
    let mut name = String::new();
    let mut after_small = false;
    for letter in code.name().chars() {
        if after_small && letter.is_ascii_uppercase() {
            name.push('_');
        }
        after_small = letter.is_ascii_lowercase();
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_have_the_names_of_the_specification() {
        for (code, name) in [
            (Code::Ok, "OK"),
            (Code::Canceled, "CANCELLED"),
            (Code::DeadlineExceeded, "DEADLINE_EXCEEDED"),
            (Code::DataLoss, "DATA_LOSS"),
            (Code::Unavailable, "UNAVAILABLE"),
        ] {
            assert_eq!(canonical(code), name);
        }
    }
}
