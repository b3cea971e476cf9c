//! Makes request ids for the operations and saves that have none, and tells a repeat with such an id from a first attempt.
//!
//! Invariant: an id counts as new only if this process has made it, and has not left a write with it in doubt.

use bytes::Bytes;
use rejoin_wire::key_value::{automatic_request_id, made_at_ms};
use std::collections::BTreeSet;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

/// Beyond this, every id that has been made so far counts as one in doubt.
const DOUBTED_MAX: usize = 4096;

static IDS: LazyLock<Mutex<AutomaticIds>> = LazyLock::new(Mutex::default);

struct AutomaticIds {
    /// The end of each id that is made here.
    maker: String,
    doubted: BTreeSet<Bytes>,
}

impl Default for AutomaticIds {
    fn default() -> Self {
        Self {
            maker: format!("{:016x}", rand::random::<u64>()),
            doubted: BTreeSet::new(),
        }
    }
}

fn ids() -> MutexGuard<'static, AutomaticIds> {
    IDS.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn make() -> Bytes {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = now.unwrap_or_default().as_millis();
    let unique: u64 = rand::random();
    automatic_request_id(format_args!("{now_ms}:{unique:016x}{}", ids().maker))
}

/// Whether an earlier write with this id may be stored. False for an id that an application has chosen.
pub fn is_repeat(id: &Bytes) -> bool {
    let ids = ids();
    made_at_ms(id).is_some() && (!id.ends_with(ids.maker.as_bytes()) || ids.doubted.contains(id))
}

pub(crate) fn doubt(id: &Bytes) {
    if is_repeat(id) || made_at_ms(id).is_none() {
        return;
    }
    let mut ids = ids();
    ids.doubted.insert(id.clone());
    if ids.doubted.len() > DOUBTED_MAX {
        *ids = AutomaticIds::default();
    }
}

/// A write in flight. Its id is in doubt unless the outcome is reported, so also if the write's future is dropped.
pub(crate) struct InFlightId<'a>(Option<&'a Bytes>);

impl<'a> InFlightId<'a> {
    pub fn new(id: &'a Bytes) -> Self {
        Self(Some(id))
    }

    pub fn on_known_outcome(mut self) {
        self.0 = None;
    }
}

impl Drop for InFlightId<'_> {
    fn drop(&mut self) {
        self.0.into_iter().for_each(doubt);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_id_in_doubt_or_from_another_process_makes_a_repeat() {
        let id = make();
        InFlightId::new(&id).on_known_outcome();
        assert!(!is_repeat(&id));
        drop(InFlightId::new(&id));
        assert!(is_repeat(&id));
        assert!(!is_repeat(&make()));
        assert!(is_repeat(&"auto:1700000000000:other".into()));
        assert!(!is_repeat(&"order-1".into()));
    }
}
