//! A set of tags with removal. An addition wins over a concurrent removal.

mod rejoin;

use crdts::{CmRDT, CvRDT, Orswot};
use rejoin::{Change, Library, Result};

type Value = Orswot<String, u32>;

impl Library for Value {
    fn decode(bytes: &[u8]) -> Result<Self> {
        Ok(serde_json::from_slice(bytes)?)
    }

    // `to_value` sorts the keys of hash maps, so these bytes also serve as the fingerprint.
    fn encode(&self) -> Result<Vec<u8>> {
        Ok(serde_json::to_value(self)?.to_string().into_bytes())
    }

    fn merge(&mut self, other: Self) -> Result<()> {
        CvRDT::merge(self, other);
        Ok(())
    }

    fn edit(mut self, actor: u32, kind: Change, seed: u64) -> Option<Self> {
        if kind != Change::Add {
            let member = self.read().val.into_iter().min()?;
            let context = self.contains(&member).derive_rm_ctx();
            self.apply(self.rm(member, context));
        }
        if kind != Change::Remove {
            let context = self.read_ctx().derive_add_ctx(actor);
            self.apply(self.add(format!("tag {}", seed % 8), context));
        }
        Some(self)
    }
}
