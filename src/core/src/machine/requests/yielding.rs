//! Decides whether a primary leaves a put to the next one, because it is sick (invariant 19) or has yet to load the bucket's plugins.
//!
//! Only the node itself decides that, so no difference of opinion gives a key two coordinators.
//!
//! Invariant: a key's ordered writes leave a slow node only while none is open there, and return only after the deadlines of those
//! that left.

use crate::coordinator::forward::YIELDED;
use crate::coordinator::put::step::ClientWrite;
use crate::coordinator::request::{PutError, Rejection};
use crate::health::Ability;
use crate::limits::disk::YIELDED_KEYS_MAX;
use crate::machine::context::ShardContext;
use crate::names::{Key, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// The keys of which another node may still be coordinating a write that this one has yielded.
#[derive(Debug, Default)]
pub struct YieldedKeys {
    until: BTreeMap<Key, Millis>,
    by_time: BTreeSet<(Millis, Key)>,
    /// Those that a write needs back here. A key in steady use would otherwise stay away.
    recalled: BTreeSet<Key>,
}

impl YieldedKeys {
    /// Whether `check` may turn a write away.
    pub fn may_yield(&self, cx: &ShardContext, key: &Key, is_ordered: bool) -> bool {
        let is_away = self.until.get(key).is_some_and(|at| *at > cx.now.monotonic);
        is_unfit(cx, key, is_ordered) || (is_ordered && is_away)
    }

    /// Whether this node coordinates a write. `is_open` says whether it is coordinating another of that key.
    pub fn check(
        &mut self,
        cx: &ShardContext,
        write: &ClientWrite,
        is_ordered: bool,
        is_open: impl FnOnce() -> bool,
    ) -> Result<(), PutError> {
        self.expire(cx.now.monotonic);
        let key = &write.request.key;
        let needs_first = write.request.options.require_first_primary;
        if !self.may_yield(cx, key, is_ordered)
            || (needs_first && !self.until.contains_key(key))
            || (is_ordered && !cx.health().lacks_room() && is_open())
        {
            return Ok(());
        }
        if needs_first {
            self.recalled
                .extend((!is_unfit(cx, key, true)).then(|| key.clone()));
            return Err(Rejection::FirstPrimaryUnreachable.error(format!(
                "nothing was stored: {}, the key's first primary, had trouble with its disk or was loading a plugin, and another node has its writes; retry",
                cx.view.me()
            )));
        }
        if is_ordered {
            self.insert(key, write.deadline)?;
        }
        Err(PutError::NotStored(YIELDED.to_owned()))
    }

    fn insert(&mut self, key: &Key, deadline: Millis) -> Result<(), PutError> {
        if self.recalled.contains(key) || self.until.len() >= YIELDED_KEYS_MAX {
            return Err(PutError::Overloaded {
                limit: YIELDED_KEYS_MAX,
            });
        }
        let until = self.until.entry(key.clone()).or_insert(deadline);
        self.by_time.remove(&(*until, key.clone()));
        *until = deadline.max(*until);
        self.by_time.insert((*until, key.clone()));
        Ok(())
    }

    fn expire(&mut self, now: Millis) {
        while self.by_time.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, key)) = self.by_time.pop_first()
        {
            self.until.remove(&key);
            self.recalled.remove(&key);
        }
    }
}

/// A nearly full node could take a delete, but the key's ordered puts go elsewhere.
fn is_unfit(cx: &ShardContext, key: &Key, is_ordered: bool) -> bool {
    let health = cx.health();
    (!health.can(Ability::Read) || (is_ordered && health.lacks_room()) || lacks_plugin(cx, key))
        && cx.view.placement().nodes().len() > 1
}

/// After an upgrade or on a new disk, fetching and compiling a plugin can take longer than a request may.
fn lacks_plugin(cx: &ShardContext, key: &Key) -> bool {
    let bucket = cx.view.properties(key);
    bucket.is_some_and(|bucket| bucket.plugins().any(|digest| cx.lacks_plugin(digest)))
}
