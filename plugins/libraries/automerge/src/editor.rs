//! Plays an Automerge client for the law check.

use crate::load;
use automerge::transaction::{Transactable, Transaction};
use automerge::{ActorId, AutomergeError, ObjId, ObjType, ROOT, ReadDoc};
use document::edit::{Choices, Edit, Item, KEYS, LIST, Shape, TEXT};

pub fn edit(state: Option<&[u8]>, actor: u32, mut choices: Choices) -> Option<Vec<u8>> {
    let mut doc = load(state.as_slice()).ok()?;
    doc.set_actor(ActorId::from(actor.to_be_bytes().as_slice()));
    let heads = doc.get_heads();
    let mut txn = doc.transaction();
    let text = part(&mut txn, TEXT, ObjType::Text).ok()?;
    let list = part(&mut txn, LIST, ObjType::List).ok()?;
    let is_set = |key: &&str| matches!(txn.get(ROOT, *key), Ok(Some(_)));
    let shape = Shape {
        chars: txn.length(&text),
        items: txn.length(&list),
        keys: KEYS.into_iter().filter(is_set).collect(),
    };
    apply(&mut txn, &text, &list, choices.edit(&shape)?).ok()?;
    // Setting a key to the value that it has makes no change.
    txn.commit().0?;
    Some(if choices.is_whole() {
        doc.save()
    } else {
        doc.save_after(&heads)
    })
}

/// Finds or creates the text or the list. The document's root is the map.
fn part(txn: &mut Transaction, name: &str, kind: ObjType) -> Result<ObjId, AutomergeError> {
    match txn.get(ROOT, name)? {
        Some((_, id)) => Ok(id),
        None => txn.put_object(ROOT, name, kind),
    }
}

fn apply(
    txn: &mut Transaction,
    text: &ObjId,
    list: &ObjId,
    edit: Edit,
) -> Result<(), AutomergeError> {
    match edit {
        Edit::Text { at, remove, insert } => txn.splice_text(text, at, remove as isize, insert),
        Edit::List { at, remove, insert } => {
            for _ in 0..remove {
                txn.delete(list, at)?;
            }
            match insert {
                Some(Item::Number(number)) => txn.insert(list, at, number),
                Some(Item::Text(word)) => {
                    let nested = txn.insert_object(list, at, ObjType::Text)?;
                    txn.splice_text(nested, 0, 0, word)
                }
                None => Ok(()),
            }
        }
        Edit::Map { key, value } => match value {
            Some(Item::Number(number)) => txn.put(ROOT, key, number),
            Some(Item::Text(word)) => {
                let nested = txn.put_object(ROOT, key, ObjType::Text)?;
                txn.splice_text(nested, 0, 0, word)
            }
            None => txn.delete(ROOT, key),
        },
    }
}
