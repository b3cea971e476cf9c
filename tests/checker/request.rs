//! What clients ask of a key, and how that is drawn.
//!
//! Invariant: a view shows which increments and assignments it holds, because each has a number of its own.

use super::combination::{Combination, Feature, Plugin};
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng, RngExt as _};
use serde::{Deserialize, Serialize};

/// Increment `n` adds 4^n, and their sum must fit in 63 bits.
pub const NUMBERS: u32 = 30;
/// The call of the reads that end a history. Drawn calls count from 1.
pub const FINAL_CALL: usize = 0;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The same in all attempts.
    pub call: usize,
    pub action: Action,
    pub change: Change,
    pub has_id: bool,
    /// Zero: no expiry.
    pub ttl_ms: Option<u64>,
    /// A put's `keep_expiry`, as an import sets it.
    #[serde(default)]
    pub keeps_expiry: bool,
    pub condition: Option<Condition>,
    pub omits_view: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Apply,
    /// Of the state that the change gives on another key.
    Put,
    /// With the context of the latest view.
    Delete,
    BlindDelete,
    Get,
    Scan,
    Export,
    /// The key's consumer reads the feed from its cursor until it has caught up, and shows its copy.
    Follow,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    Absent,
    Present,
    /// Since the latest view.
    Unchanged,
}

/// The removal comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Change {
    pub removes: Option<Removal>,
    pub adds: Option<(Effect, Fact)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Removal {
    All,
    Slot(Slot),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    Increment,
    Add,
    /// Also removes what the slot holds.
    Assign,
    Offer,
}

/// A member of a set, or a field with its kind of value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Slot {
    Member(u32),
    Count(u32),
    Text,
    Object,
    Extreme,
}

/// What a view can show. Members have the number 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Fact(pub Slot, pub u32);

/// The requests of one key.
pub struct Requests {
    combination: Combination,
    unused: Vec<u32>,
    calls: usize,
    /// Few, so that requests meet.
    slots: Vec<Slot>,
    removals_percent: u32,
    /// The first update names a short time to live, and others only long ones.
    renews: bool,
    updates: usize,
}

impl Request {
    pub fn new(call: usize, action: Action) -> Self {
        Self {
            call,
            action,
            change: Change::default(),
            has_id: false,
            ttl_ms: None,
            keeps_expiry: false,
            condition: None,
            omits_view: false,
        }
    }

    pub fn is_update(&self) -> bool {
        matches!(self.action, Action::Apply | Action::Put)
    }

    pub fn is_delete(&self) -> bool {
        matches!(self.action, Action::Delete | Action::BlindDelete)
    }

    /// The latest view's attempt and context, if the request passes them. Without a view, it becomes one that needs none.
    pub fn choose_context<C>(&mut self, latest: Option<(usize, C)>) -> (Option<usize>, Option<C>) {
        if latest.is_none() {
            self.condition
                .take_if(|condition| *condition == Condition::Unchanged);
            if self.is_delete() {
                self.action = Action::BlindDelete;
            }
        }
        latest
            .filter(|_| {
                self.action == Action::Delete || self.condition == Some(Condition::Unchanged)
            })
            .unzip()
    }

    pub fn id(&self) -> String {
        if self.has_id {
            format!("call-{}", self.call)
        } else {
            String::new()
        }
    }

    pub fn fact(&self) -> Option<Fact> {
        self.change.adds.map(|(_, fact)| fact)
    }

    pub fn effect(&self) -> Option<Effect> {
        self.change.adds.map(|(effect, _)| effect)
    }

    /// Whether it takes out what it finds in a slot.
    pub fn empties(&self, slot: Slot) -> bool {
        let is_assigned =
            matches!(self.change.adds, Some((Effect::Assign, fact)) if fact.0 == slot);
        is_assigned
            || [Some(Removal::All), Some(Removal::Slot(slot))].contains(&self.change.removes)
    }

    /// Whether it both removes and adds.
    pub fn is_replacement(&self) -> bool {
        self.effect()
            .is_some_and(|effect| effect == Effect::Assign || self.change.removes.is_some())
    }
}

impl Requests {
    pub fn new(combination: &Combination, rng: &mut impl Rng) -> Self {
        use Slot::{Count, Member};
        let mut slots = match combination.plugin {
            Plugin::Counter => vec![Count(0)],
            Plugin::Cart => vec![Count(0), Count(1)],
            Plugin::Set => vec![Member(0), Member(1), Member(2)],
            Plugin::Map | Plugin::LwwMap => {
                vec![Count(0), Member(0), Member(1), Slot::Text, Slot::Object]
            }
            Plugin::Max | Plugin::Min => vec![Slot::Extreme],
            Plugin::Yjs | Plugin::Resolver => Vec::new(),
        };
        slots.shuffle(rng);
        slots.truncate(rng.random_range(1..=3));
        let mut unused = Vec::from_iter(0..NUMBERS);
        unused.shuffle(rng);
        let removals_percent = *[0, 15, 40].choose(rng).expect("a choice");
        Self {
            combination: combination.clone(),
            unused,
            calls: 0,
            slots,
            removals_percent,
            renews: rng.random(),
            updates: 0,
        }
    }

    pub fn read(&mut self, rng: &mut impl Rng) -> Request {
        self.calls += 1;
        let action = if self.uses(Feature::Scans, 40, rng) {
            Action::Scan
        } else if self.uses(Feature::Export, 40, rng) {
            Action::Export
        } else {
            Action::Get
        };
        Request::new(self.calls, action)
    }

    /// Now and then, a read of the feed to send beside the other requests.
    pub fn follow(&mut self, rng: &mut impl Rng) -> Option<Request> {
        self.uses(Feature::Feed, 50, rng).then(|| {
            self.calls += 1;
            Request::new(self.calls, Action::Follow)
        })
    }

    #[allow(dead_code, reason = "on real nodes, the lists of `saves` are unmerged")]
    pub fn unmerges(&self, rng: &mut impl Rng) -> bool {
        self.uses(Feature::Unmerge, 60, rng)
    }

    pub fn any(&mut self, rng: &mut impl Rng) -> Request {
        let mut request = self.read(rng);
        let Some(number) = self.unused.pop_if(|_| rng.random_ratio(5, 6)) else {
            return request;
        };
        if self.uses(Feature::Conditions, 25, rng) {
            request.condition = [Condition::Absent, Condition::Present, Condition::Unchanged]
                .choose(rng)
                .copied();
        }
        if self.uses(Feature::Deletes, 25, rng) {
            request.action = *[Action::Delete, Action::BlindDelete]
                .choose(rng)
                .expect("a choice");
            request
                .condition
                .take_if(|condition| *condition == Condition::Absent);
            return request;
        }
        let (percent, times_ms): (_, &[u64]) = match (self.renews, self.updates) {
            (true, 0) => (100, &[1_500]),
            (true, _) => (40, &[0, 20_000]),
            (false, _) => (30, &[0, 400, 1_500, 1_500, 20_000]),
        };
        self.updates += 1;
        if self.uses(Feature::Ttl, percent, rng) {
            request.ttl_ms = times_ms.choose(rng).copied();
        }
        request.has_id = self.uses(Feature::RequestIds, 90, rng);
        request.change = self.change(number, rng);
        let only_adds = request.change.removes.is_none() && !request.is_replacement();
        if !self.combination.is_typed() {
            // With another condition, a plain put would replace the members.
            request
                .condition
                .take_if(|condition| *condition != Condition::Absent);
            request.action = Action::Put;
        } else if only_adds && self.uses(Feature::RawPuts, 35, rng) {
            request.action = Action::Put;
            request.keeps_expiry = rng.random_ratio(1, 4);
        } else {
            request.action = Action::Apply;
            request.omits_view = rng.random_ratio(1, 8);
        }
        request
    }

    fn change(&self, number: u32, rng: &mut impl Rng) -> Change {
        let plugin = self.combination.plugin;
        let slot = self
            .slots
            .choose(rng)
            .copied()
            .unwrap_or(Slot::Member(number));
        let is_assigned = plugin != Plugin::Counter && rng.random_ratio(1, 3);
        let adds = Some(match slot {
            Slot::Member(_) => (Effect::Add, Fact(slot, 0)),
            Slot::Count(_) if !is_assigned => (Effect::Increment, Fact(slot, number)),
            Slot::Count(_) | Slot::Text | Slot::Object => (Effect::Assign, Fact(slot, number)),
            Slot::Extreme => (Effect::Offer, Fact(slot, number)),
        });
        let removes =
            if !plugin.allows(Feature::Clears) || !rng.random_ratio(self.removals_percent, 100) {
                None
            } else if self.uses(Feature::Clears, 60, rng) {
                Some(Removal::All)
            } else {
                self.slots
                    .choose(rng)
                    .filter(|_| plugin != Plugin::Counter)
                    .copied()
                    .map(Removal::Slot)
            };
        Change {
            removes,
            adds: adds.filter(|_| removes.is_none() || rng.random()),
        }
    }

    fn uses(&self, feature: Feature, percent: u32, rng: &mut impl Rng) -> bool {
        self.combination.has(feature) && rng.random_ratio(percent, 100)
    }
}
