//! Finds two different insertions with one id, as two clients with the same `clientID` make them.
//!
//! Yjs and yrs keep whichever comes first, and drop the other without a word.
//!
//! Invariant: two copies of one insertion never count as different, however clients have split, joined or deleted them.

use crate::blocks::{self, Block, Content, Id};

/// What both halves of a surrogate pair become when an edit separates them.
const REPLACEMENT: u16 = 0xfffd;

/// A value that only an earlier version of this plugin accepted is not compared.
pub fn check(values: &[&[u8]]) -> Result<(), String> {
    let readable = values.iter().filter_map(|value| blocks::read(value).ok());
    let mut blocks: Vec<Block> = readable.flatten().collect();
    blocks.sort_by_key(|block| block.id);
    // Of the blocks so far, the one that ends last.
    let mut furthest: Option<&Block> = None;
    for block in &blocks {
        if furthest.is_some_and(|earlier| block.id < end(earlier) && differ(earlier, block)) {
            let Id { client, clock } = block.id;
            return Err(format!(
                "client {client} has two different insertions at clock {clock}"
            ));
        }
        if furthest.is_none_or(|earlier| end(earlier) < end(block)) {
            furthest = Some(block);
        }
    }
    Ok(())
}

fn end(block: &Block) -> Id {
    Id {
        clock: block.id.clock + block.len,
        ..block.id
    }
}

/// `later` begins inside `earlier`.
fn differ(earlier: &Block, later: &Block) -> bool {
    let offset = (later.id.clock - earlier.id.clock) as usize;
    let is_in_same_place = if offset == 0 {
        (earlier.left, &earlier.parent, earlier.key) == (later.left, &later.parent, later.key)
    } else {
        let clock = later.id.clock - 1;
        later.left == Some(Id { clock, ..later.id })
    };
    !is_in_same_place
        || earlier.right != later.right
        || contents_differ(&earlier.content, offset, &later.content)
}

/// Objects, arrays and bytes are not compared: an application may change one in place, and its client then writes it differently.
fn contents_differ(earlier: &Content, offset: usize, later: &Content) -> bool {
    match (earlier, later) {
        (Content::Deleted(_), _) | (_, Content::Deleted(_)) => false,
        (Content::Text(one), Content::Text(other)) => {
            let mut pairs = one.iter().skip(offset).zip(other);
            pairs.any(|(&one, &other)| one != other && one != REPLACEMENT && other != REPLACEMENT)
        }
        (Content::Values(one), Content::Values(other)) => {
            let mut pairs = one.iter().skip(offset).zip(other);
            pairs.any(|(one, other)| one.is_some() && other.is_some() && one != other)
        }
        (Content::Format(one), Content::Format(other)) => one != other,
        (Content::Type(one, name), Content::Type(other, other_name)) => {
            (one, name) != (other, other_name)
        }
        _ => std::mem::discriminant(earlier) != std::mem::discriminant(later),
    }
}
