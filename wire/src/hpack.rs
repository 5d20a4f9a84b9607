//! HPACK header compression (RFC 7541): [`Block`] encodes headers, and [`Decoder`] decodes them.

mod block;
mod decoder;
mod huffman;
mod reader;
mod table;

pub use block::Block;
pub use decoder::Decoder;
pub use table::Field;

#[cfg(test)]
mod tests;
