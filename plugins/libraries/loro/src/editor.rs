//! Plays a Loro client for the law check.

use document::edit::{Choices, Edit, Item, KEYS, LIST, MAP, Shape, TEXT};
use loro::{ExportMode, LoroDoc, LoroResult, LoroText};

pub fn edit(state: Option<&[u8]>, actor: u32, mut choices: Choices) -> Option<Vec<u8>> {
    let doc = LoroDoc::new();
    doc.set_peer_id(actor.into()).ok()?;
    if let Some(state) = state {
        doc.import(state).ok()?;
    }
    let before = doc.oplog_vv();
    let map = doc.get_map(MAP);
    let shape = Shape {
        chars: doc.get_text(TEXT).len_unicode(),
        items: doc.get_list(LIST).len(),
        keys: Vec::from_iter(KEYS.into_iter().filter(|key| map.get(key).is_some())),
    };
    apply(&doc, choices.edit(&shape)?).ok()?;
    doc.commit();
    // Setting a key to the value that it has makes no change.
    if doc.oplog_vv() == before {
        return None;
    }
    let mode = if choices.is_whole() {
        ExportMode::Snapshot
    } else {
        ExportMode::updates(&before)
    };
    doc.export(mode).ok()
}

fn apply(doc: &LoroDoc, edit: Edit) -> LoroResult<()> {
    match edit {
        Edit::Text { at, remove, insert } => {
            let text = doc.get_text(TEXT);
            text.delete(at, remove)?;
            text.insert(at, insert)
        }
        Edit::List { at, remove, insert } => {
            let list = doc.get_list(LIST);
            list.delete(at, remove)?;
            match insert {
                Some(Item::Number(number)) => list.insert(at, number),
                Some(Item::Text(word)) => {
                    list.insert_container(at, LoroText::new())?.insert(0, word)
                }
                None => Ok(()),
            }
        }
        Edit::Map { key, value } => {
            let map = doc.get_map(MAP);
            match value {
                Some(Item::Number(number)) => map.insert(key, number),
                Some(Item::Text(word)) => {
                    map.insert_container(key, LoroText::new())?.insert(0, word)
                }
                None => map.delete(key),
            }
        }
    }
}
