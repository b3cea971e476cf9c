//! The stored form of a document: its plain JSON, and stamps that refer to it (`docs/formats.md`).
//!
//! Invariant: the stamps repeat no name and no value that the JSON has.

mod format;
mod reader;
mod writer;

pub use format::{Damaged, StampsHeader, StoredDocument, Summary, is_plain, saves};
pub use reader::decode;
pub use writer::encode;

impl Summary {
    pub fn read(stamps: &[u8]) -> Result<Self, Damaged> {
        reader::summary(stamps)
    }
}
