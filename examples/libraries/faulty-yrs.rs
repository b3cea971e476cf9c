//! Yjs documents, merged by a release of yrs with a known fault. The law check must grade it down.

mod rejoin;

use rejoin::{Change, Library, Result};
use yrs::updates::decoder::Decode;
use yrs::{Doc, GetString, ReadTxn, StateVector, Text, Transact, Update};

/// A Yjs document, encoded as an update. That of a new key is empty.
#[derive(Default)]
struct Value(Vec<u8>);

fn load(value: &Value, client: u32) -> Result<Doc> {
    let doc = Doc::with_client_id(client.into());
    if !value.0.is_empty() {
        doc.transact_mut()
            .apply_update(Update::decode_v1(&value.0)?);
    }
    Ok(doc)
}

fn save(doc: &Doc) -> Vec<u8> {
    doc.transact()
        .encode_state_as_update_v1(&StateVector::default())
}

impl Library for Value {
    fn decode(bytes: &[u8]) -> Result<Self> {
        Update::decode_v1(bytes)?;
        Ok(Self(bytes.to_vec()))
    }

    fn encode(&self) -> Result<Vec<u8>> {
        Ok(self.0.clone())
    }

    fn merge(&mut self, other: Self) -> Result<()> {
        // In yrs 0.16.2, this function loses and doubles updates.
        self.0 = yrs::merge_updates_v1(&[&self.0, &other.0])?;
        Ok(())
    }

    fn fingerprint(&self) -> Result<Vec<u8>> {
        let doc = load(self, 0)?;
        let text = doc.get_or_insert_text("text");
        let transaction = doc.transact();
        let mut clocks: Vec<_> = transaction
            .state_vector()
            .iter()
            .map(|(a, b)| (*a, *b))
            .collect();
        clocks.sort();
        Ok(format!("{clocks:?} {}", text.get_string(&transaction)).into_bytes())
    }

    fn edit(self, actor: u32, kind: Change, seed: u64) -> Option<Self> {
        let doc = load(&self, actor).ok()?;
        let text = doc.get_or_insert_text("text");
        let mut transaction = doc.transact_mut();
        if kind != Change::Add {
            let index = (seed as u32).checked_rem(text.len(&transaction))?;
            text.remove_range(&mut transaction, index, 1);
        }
        if kind != Change::Remove {
            let index = seed as u32 % (text.len(&transaction) + 1);
            text.insert(&mut transaction, index, &format!("{} ", seed % 1000));
        }
        drop(transaction);
        Some(Self(save(&doc)))
    }
}
