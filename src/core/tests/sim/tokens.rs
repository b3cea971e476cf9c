//! Runs in which most puts carry a token, and are repeated at any node: while they are in flight, and long after.
//!
//! All checks of an ordinary run apply. Nodes remember few tokens, and restart with their clocks set back.
//!
//! Invariant: one token, one dot; and none if a reply has said that the token is spent.

use super::clients::Pending;
use super::history::{Check, Fate, Stored};
use super::mutant::Mutant;
use super::plan::{self, Manners, Plan};
use super::world::{Cue, World};
use super::{Scenario, check_all, fresh_base, number, run, suite};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::causality::dot::Dot;
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::request::{PutError, PutRequest};
use rejoin_core::coordinator::scope::{ReplicaScope, ScopeKind};
use rejoin_core::coordinator::token::{TokenUse, WriteToken};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_sim::service::is_unknown;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SEEDS_DEFAULT: u64 = 1_500;
const REPEATED: Scenario = ("writes_are_repeated", Plan::repeated);

/// The coordinator, the put, its object and its merge.
type Offered = (usize, usize, Object, Option<MergeLogEntry>);

#[derive(Default)]
pub struct Tokens {
    /// The puts that have one.
    requests: BTreeMap<usize, PutRequest>,
    spent: BTreeSet<usize>,
    /// The latest offer of each dot of a key. An earlier one was refused by all.
    offers: BTreeMap<(usize, Dot), Offered>,
    pub stored: usize,
}

impl Plan {
    pub fn repeated(seed: u64) -> Self {
        let mut plan = if seed % 5 == 2 {
            Self::zoned(seed)
        } else {
            Self::of(seed)
        };
        if plan.manners == Manners::Any {
            plan.add_tokens();
        }
        if plan.has_tokens && seed % 5 == 3 {
            plan.keys.truncate(1);
            plan.clients = 8;
        }
        plan
    }

    /// Most runs also get clocks and quorums with which tokens can be used.
    pub fn add_tokens(&mut self) {
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed.rotate_left(41));
        self.has_tokens = true;
        self.settings.tokens_max = *[3, 20, 10_000].choose(&mut rng).expect("a choice");
        self.settings.conditions_leave_silent_primary = self.settings.tokens_max > 3;
        if rng.random_bool(0.8) {
            self.clocks
                .iter_mut()
                .for_each(|(skew_ms, _)| *skew_ms %= 1_000);
        }
        if self.zones == 0 && !self.is_strict() && rng.random_bool(0.8) {
            for bucket in self.buckets.values_mut() {
                bucket.n = bucket.n.max(3);
                bucket.w = bucket.w.max(2);
            }
        }
    }
}

impl World {
    /// Gives most puts a token for the deciders that this node knows of.
    pub fn add_token(&mut self, node: usize, attempt: usize, request: &mut PutRequest) {
        if !self.setup.plan.has_tokens || self.cluster.rng.random_ratio(1, 6) {
            return;
        }
        let nodes = &self.cluster.nodes;
        let snapshot = nodes[node].membership.as_ref().map(|it| it.snapshot());
        let placement = snapshot.map_or(&self.setup.placement, |it| &it.placement);
        let bucket = &self.setup.plan.buckets[request.key.bucket()];
        let partition = placement.partition_of(&request.key);
        let kind = ScopeKind::new(bucket, bucket.zoning.quorum);
        let whole = Arc::new(placement.preference_list(partition, kind.all));
        let scope = ReplicaScope::new(placement, partition, &nodes[node].id, kind, whole);
        let process = |rank: usize| {
            let decider = scope.list.primaries.get(rank);
            decider.map_or(0, |id| nodes[self.setup.place(id)].process)
        };
        let token = WriteToken {
            at_ms: self.cluster.now(node).wall_ms,
            deciders: [0, 1, 2].map(process),
            nonce: self.cluster.rng.random(),
        };
        request.terms.token = Some(TokenUse::new(token, false));
        self.tokens.requests.insert(attempt, request.clone());
        request.terms.token = Some(TokenUse::new(token, true));
        while self.cluster.rng.random_bool(0.55) {
            let longest_ms = *[3, 40, 600, 20_000]
                .choose(&mut self.cluster.rng)
                .expect("it exists");
            let after_ms = self.cluster.rng.random_range(0..longest_ms);
            self.cluster.cue(after_ms, Cue::Repeat { attempt });
        }
    }

    pub fn repeat(&mut self, attempt: usize) {
        let node = self.cluster.rng.random_range(0..self.cluster.nodes.len());
        if !self.serves(node) || !self.setup.plan.is_asked(node) {
            return;
        }
        let mut request = Box::new(self.tokens.requests[&attempt].clone());
        if let (Mutant::RepeatsWithAnotherToken, Some(used)) =
            (self.mutant, &mut request.terms.token)
        {
            used.token.nonce ^= 1;
        }
        // An operator may have lowered the bucket's quorums since the first attempt.
        if let Some((w, pw)) = self.setup.plan.least.get(request.key.bucket()).copied() {
            let meant = &mut self.history.attempts[attempt].meant;
            meant.w = request.options.w.unwrap_or(w).into();
            meant.pw = request.options.pw.unwrap_or(pw).into();
            meant.dw = meant.dw.min(meant.w);
        }
        let timeout_ms = 1_000;
        let client = self.clients.open(Pending {
            node,
            key: self.history.attempts[attempt].key,
            due_ms: self.cluster.now_ms + timeout_ms,
            attempt: Some(attempt),
            ..Pending::default()
        });
        let event = Event::Put {
            client,
            request,
            timeout_ms,
        };
        self.step(node, event);
    }

    /// What a client may conclude from the replies to all requests of a put. None: its connection broke.
    pub fn on_failed(&mut self, attempt: usize, error: Option<&PutError>) {
        let fate = &mut self.history.attempts[attempt].fate;
        if matches!(error, Some(PutError::Final(_))) {
            self.tokens.spent.insert(attempt);
        }
        let is_open = error.is_none_or(is_unknown) && self.mutant != Mutant::DeniesStoring;
        *fate = match fate {
            _ if self.tokens.spent.contains(&attempt) => Fate::NotStored,
            Fate::Open | Fate::NotStored if is_open => Fate::Unknown,
            Fate::Open => Fate::NotStored,
            _ => return,
        };
    }

    pub fn check_unspent(&mut self, attempt: usize) {
        if self.tokens.spent.contains(&attempt) {
            let what = format!("put {attempt} was acknowledged after its token was spent");
            self.history.accuse(Check::Dishonest, what);
        }
    }

    pub fn note_offer(&mut self, from: usize, message: &Message) {
        let Message::Write {
            object,
            replaced,
            offer: Some(offer),
            ..
        } = message
        else {
            return;
        };
        let mut requests = self.tokens.requests.iter();
        // A mutant's token differs in its last bit.
        let id = offer.claims[0].id;
        let is_offered =
            |it: &PutRequest| it.token_id().is_some_and(|own| own.hash | 1 == id.hash | 1);
        let attempt = requests.find_map(|(attempt, it)| is_offered(it).then_some(*attempt));
        if let Some((attempt, dot)) = attempt.zip(offer.dot()) {
            let key = self.history.attempts[attempt].key;
            let offered = (from, attempt, object.clone(), replaced.first().cloned());
            self.tokens.offers.insert((key, dot), offered);
        }
    }

    /// An offered write begins to exist when a peer stores it, and has seen what its coordinator had.
    pub fn register_offers(&mut self, node: usize, key: usize, stored: &Object) {
        for ((of_key, dot), (from, attempt, after, replaced)) in &self.tokens.offers {
            // If the coordinator is first, it has given the dot of a lost offer to another write.
            if *of_key == key
                && *from != node
                && stored.count_of(dot.actor) >= dot.counter
                && !self.history.knows(key, *dot)
            {
                let offered = Stored {
                    node,
                    key,
                    before: &Object::default(),
                    after,
                    replaced: replaced.as_ref(),
                    attempt: Some(*attempt),
                };
                if stored
                    .version(*dot)
                    .is_none_or(|it| after.version(*dot) == Some(it))
                {
                    self.history.on_offer_stored(&offered, *dot);
                    self.tokens.stored += 1;
                }
            }
        }
    }
}

#[test]
fn no_law_breaks_when_writes_are_repeated() {
    let count = number("REJOIN_SEEDS").unwrap_or(suite::size(SEEDS_DEFAULT));
    let (base, count) = number("REJOIN_SEED").map_or((fresh_base(), count), |seed| (seed, 1));
    println!("seeds {base} and the {count} that follow");
    check_all(base, count, REPEATED);
}

#[test]
fn many_writes_of_these_runs_are_stored_through_offers() {
    let stored = (0..10).map(|number| {
        let plan = Plan::repeated(plan::fresh(number));
        let mut world = World::new(plan, Mutant::None, Trace::hashed());
        world.run_to(20_000);
        world.tokens.stored
    });
    let stored = Vec::from_iter(stored);
    assert!(stored.iter().sum::<usize>() > 100, "{stored:?}");
}

#[test]
fn repeat_with_another_token_is_caught() {
    let mut violations = (0..40).flat_map(|number| {
        let plan = Plan::repeated(plan::fresh(number));
        run::run_plan(plan, Mutant::RepeatsWithAnotherToken, Trace::hashed()).violations
    });
    assert!(violations.any(|violation| violation.what.contains("made 2 dots")));
}
