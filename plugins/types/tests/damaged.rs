//! Damaged states, operations and queries are refused or understood, and never cause a panic.
//!
//! `REJOIN_SEED` repeats a run, and `REJOIN_FUZZ_ROUNDS` sets its length.

use mergeable::json::Json;
use std::hash::{BuildHasher, RandomState};
use types::cart::Cart;
use types::counter::Counter;
use types::extreme::{Max, Min};
use types::map::{LwwMap, Map};
use types::set::Set;
use types::{DataType, Delta, Dot, Queried, Refusal, Writer};

const ROUNDS_DEFAULT: u64 = 1_000;
/// Lengths and counters at their limits, and pieces of JSON.
const PIECES: [&[u8]; 10] = [
    b"\x00",
    b"\x01",
    b"\x80",
    b"\xff\xff\xff\xff\x0f",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"\"",
    b"\\ud83d",
    b"{\"a\":",
    b"9223372036854775807",
    b"e999999999",
];

struct Fuzzer {
    state: u64,
}

impl Fuzzer {
    fn new() -> Self {
        let state = setting("REJOIN_SEED").unwrap_or_else(|| RandomState::new().hash_one(0));
        println!("REJOIN_SEED={state}");
        Self { state }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.state >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())]
    }

    /// The state of up to three replicas that have each applied some typical operations.
    fn state<T: DataType>(&mut self) -> Vec<u8> {
        let mut replicas = Vec::new();
        for actor in &["a", "b", "c"][..=self.below(3)] {
            let mut state: Option<Vec<u8>> = None;
            for counter in 1..=1 + self.below(4) as u64 {
                let operation = self.pick(T::OPERATIONS).as_bytes();
                let delta = apply::<T>(state.as_deref(), operation, actor, counter)
                    .unwrap()
                    .state;
                state = Some(T::join(state.as_ref().unwrap_or(&delta), &delta).unwrap());
            }
            replicas.extend(state);
        }
        let join = |one: Vec<u8>, other: Vec<u8>| T::join(&one, &other).unwrap();
        replicas.into_iter().reduce(join).unwrap()
    }

    fn damage(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut damaged = bytes.to_vec();
        for _ in 0..=self.below(2) {
            let start = self.below(damaged.len() + 1);
            let end = damaged
                .len()
                .min(start + self.pick(&[0, 1, 1, 1, 4, 1_000]));
            let from = self.below(bytes.len());
            let piece = match self.below(5) {
                0 => Vec::new(),
                1 => self.pick(&PIECES).to_vec(),
                2 => bytes[from..bytes.len().min(from + 1 + self.below(12))].to_vec(),
                3 => vec![self.below(256) as u8],
                _ => damaged[start..end].iter().map(|byte| byte ^ 1).collect(),
            };
            damaged.splice(start..end, piece);
        }
        damaged
    }
}

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

fn rounds() -> u64 {
    setting("REJOIN_FUZZ_ROUNDS").unwrap_or(ROUNDS_DEFAULT)
}

fn apply<T: DataType>(
    state: Option<&[u8]>,
    operation: &[u8],
    actor: &str,
    counter: u64,
) -> Result<Delta, Refusal> {
    let actor = actor.as_bytes();
    let dot = Dot { actor, counter };
    T::apply(state, operation, Writer { dot, now_ms: 7 })
}

fn assert_is_state<T: DataType>(state: &[u8]) {
    let view = T::view(state).unwrap_or_else(|error| panic!("{error:?}: {state:?}"));
    Json::parse(&view).unwrap();
}

/// A put stores whatever `view` accepts, so all else has to work on that.
fn check_states<T: DataType>() {
    let mut fuzzer = Fuzzer::new();
    let mut accepted = 0;
    for _ in 0..rounds() {
        let state = fuzzer.state::<T>();
        let damaged = fuzzer.damage(&state);
        let operation = fuzzer.pick(T::OPERATIONS).as_bytes();
        let applied = apply::<T>(Some(&damaged), operation, fuzzer.pick(&["a", "z"]), 9);
        let (forth, back) = (T::join(&damaged, &state), T::join(&state, &damaged));
        if T::view(&damaged).is_err() {
            continue;
        }
        accepted += usize::from(damaged != state);
        assert_is_state::<T>(&damaged);
        assert_eq!(T::join(&damaged, &damaged).as_ref(), Ok(&damaged));
        assert_eq!(forth, back, "{damaged:?}");
        assert_is_state::<T>(&forth.unwrap());
        match applied {
            Ok(delta) => assert_is_state::<T>(&T::join(&damaged, &delta.state).unwrap()),
            Err(refusal) => assert_ne!(refusal, Refusal::InvalidState, "{damaged:?}"),
        }
    }
    assert!(accepted > 0, "no damage got past the decoder");
}

fn check_operations<T: DataType>() {
    let mut fuzzer = Fuzzer::new();
    for _ in 0..rounds() {
        let state = fuzzer.state::<T>();
        let operation = fuzzer.pick(T::OPERATIONS).as_bytes();
        if let Ok(delta) = apply::<T>(Some(&state), &fuzzer.damage(operation), "z", 2) {
            assert_is_state::<T>(&T::join(&state, &delta.state).unwrap());
        }
    }
}

fn check_queries<T: Queried>() {
    let mut fuzzer = Fuzzer::new();
    for _ in 0..rounds() {
        let state = fuzzer.state::<T>();
        let query = fuzzer.pick(T::QUERIES).as_bytes();
        if let Ok(answer) = T::query(&state, &fuzzer.damage(query)) {
            Json::parse(&answer).unwrap();
        }
        let damaged = fuzzer.damage(&state);
        let answer = T::query(&damaged, query);
        if T::view(&damaged).is_ok() {
            Json::parse(&answer.unwrap()).unwrap();
        }
    }
}

macro_rules! for_each_type {
    ($($name:ident: $type:ty),*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn damaged_state_is_refused_or_works_like_any_other() {
                check_states::<$type>();
            }

            #[test]
            fn damaged_operation_is_refused_or_gives_a_state() {
                check_operations::<$type>();
            }
        }
    )*};
}

for_each_type!(counter: Counter, set: Set, map: Map, lww_map: LwwMap, cart: Cart, max: Max, min: Min);

#[test]
fn query_gives_json_or_a_refusal_whatever_is_damaged() {
    check_queries::<Set>();
    check_queries::<Map>();
    check_queries::<LwwMap>();
}
