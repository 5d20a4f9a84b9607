//! Handshakes over in-memory streams. The comparison with etcd is the server's `certificate_matrix`.
#![cfg(test)]

mod pki;
mod rotation;
mod server_name;
mod verification;
