//! From a header block to its fields (RFC 7541, section 6).
//!
//! | first bits | what follows |
//! |---|---|
//! | `1` | the number of a field |
//! | `01` | a field to keep: number of its name or 0 and the name, then the value |
//! | `001` | the size of the table from here on; only before all fields |
//! | `000` | a field not to keep |
#![deny(clippy::indexing_slicing, clippy::as_conversions)]

use bytes::Bytes;

use super::reader::Reader;
use super::table::{Field, MAX_BYTES, Table};
use crate::Error;

/// Decodes the header blocks of one connection. They must be passed in the order in which they arrived.
///
/// Indexed fields share the table's memory, so a small block cannot cause large allocations (an HPACK bomb).
///
/// ```
/// use varve_wire::hpack::{Block, Decoder};
///
/// let block = Block::response(200).with("content-type", "application/grpc");
/// let mut names = Vec::new();
/// Decoder::default().decode(block.as_bytes(), |field| names.push(field.name))?;
/// assert_eq!(names, [":status", "content-type"]);
/// # Ok::<(), varve_wire::Error>(())
/// ```
#[derive(Debug, Default)]
pub struct Decoder {
    table: Table,
    /// The texts of a field on their way, so that each field is allocated once and no longer than it is.
    text: Vec<u8>,
}

impl Decoder {
    /// Decodes a block, and calls `take` with each field in order.
    ///
    /// # Errors
    /// Returns an error if the block is malformed. The caller must then close the connection, because the two sides'
    /// dynamic tables may differ.
    pub fn decode(&mut self, block: &[u8], mut take: impl FnMut(Field)) -> Result<(), Error> {
        let mut block = Reader(block);
        let mut has_begun = false;
        while let Some(first) = block.peek() {
            match first {
                0x80.. => {
                    let number = block.number(7)?;
                    take(self.get(number)?);
                }
                0x40.. => {
                    let field = self.literal(&mut block, 6)?;
                    self.table.insert(field.clone());
                    take(field);
                }
                0x20.. => {
                    let bytes = block.number(5)?;
                    if has_begun || bytes > MAX_BYTES {
                        return Err(Error::compression(
                            "invalid HPACK dynamic table size update",
                        ));
                    }
                    self.table.resize(bytes);
                    continue;
                }
                _ => take(self.literal(&mut block, 4)?),
            }
            has_begun = true;
        }
        Ok(())
    }

    /// Returns the number of changes to the dynamic table. While it is unchanged, a block decodes to the same fields.
    pub fn changes(&self) -> u64 {
        self.table.changes()
    }

    fn get(&self, number: usize) -> Result<Field, Error> {
        self.table
            .get(number)
            .ok_or(Error::compression("invalid HPACK index"))
    }

    fn literal(&mut self, block: &mut Reader<'_>, prefix: u32) -> Result<Field, Error> {
        let number = block.number(prefix)?;
        self.text.clear();
        let name = if number == 0 {
            block.text(&mut self.text)?;
            let name = Bytes::copy_from_slice(&self.text);
            self.text.clear();
            name
        } else {
            self.get(number)?.name
        };
        block.text(&mut self.text)?;
        let value = Bytes::copy_from_slice(&self.text);
        // One long text does not stay with the connection.
        if self.text.capacity() > MAX_BYTES {
            self.text = Vec::new();
        }
        Ok(Field { name, value })
    }
}
