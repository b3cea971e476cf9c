//! Plays a Yjs client for the law check.

use crate::new_doc;
use document::edit::{Choices, Edit, Item, KEYS, LIST, MAP, Shape, TEXT};
use yrs::updates::decoder::Decode;
use yrs::{
    Any, Array, GetString, ID, In, Map, ReadTxn, StateVector, Text, TextPrelim, Transact, Update,
};

pub fn edit(state: Option<&[u8]>, actor: u32, mut choices: Choices) -> Option<Vec<u8>> {
    let doc = new_doc(actor);
    let text = doc.get_or_insert_text(TEXT);
    let list = doc.get_or_insert_array(LIST);
    let map = doc.get_or_insert_map(MAP);
    if let Some(state) = state {
        let update = Update::decode_v1(state).ok()?;
        let inserted = update.insertions(true);
        doc.transact_mut().apply_update(update).ok()?;
        // If the actor's own edits wait behind a gap, a new one would reuse their ids.
        let clock = doc.transact().state_vector().get(&doc.client_id());
        if inserted.contains(&ID::new(doc.client_id(), clock)) {
            return None;
        }
    }

    let mut txn = doc.transact_mut();
    let chars: Vec<char> = text.get_string(&txn).chars().collect();
    let units = |chars: &[char]| chars.iter().map(|it| it.len_utf16() as u32).sum::<u32>();
    let shape = Shape {
        chars: chars.len(),
        items: list.len(&txn) as usize,
        keys: Vec::from_iter(KEYS.into_iter().filter(|key| map.contains_key(&txn, key))),
    };
    match choices.edit(&shape)? {
        Edit::Text { at, remove, insert } => {
            let start = units(&chars[..at]);
            if remove > 0 {
                text.remove_range(&mut txn, start, units(&chars[at..at + remove]));
            }
            text.insert(&mut txn, start, insert);
        }
        Edit::List { at, remove, insert } => {
            if remove > 0 {
                list.remove_range(&mut txn, at as u32, remove as u32);
            }
            if let Some(item) = insert {
                list.insert(&mut txn, at as u32, input(item));
            }
        }
        Edit::Map { key, value } => match value {
            Some(item) => drop(map.insert(&mut txn, key, input(item))),
            None => drop(map.remove(&mut txn, key)),
        },
    }
    txn.commit();
    Some(if choices.is_whole() {
        txn.encode_state_as_update_v1(&StateVector::default())
    } else {
        txn.encode_update_v1()
    })
}

fn input(item: Item) -> In {
    match item {
        Item::Number(number) => In::Any(Any::from(number)),
        Item::Text(text) => TextPrelim::new(text).into(),
    }
}
