//! What each type shows after operations, concurrent ones included, and the laws on random histories.

use types::cart::Cart;
use types::counter::Counter;
use types::extreme::{Max, Min};
use types::map::Map;
use types::set::Set;
use types::{DataType, Dot, Queried, Refusal, Writer};

type State = Option<Vec<u8>>;

fn join<T: DataType>(one: &State, other: &State) -> State {
    match (one, other) {
        (Some(one), Some(other)) => Some(T::join(one, other).unwrap()),
        _ => one.clone().or(other.clone()),
    }
}

fn try_apply<T: DataType>(
    state: &State,
    operation: &str,
    actor: &str,
    counter: u64,
) -> Result<State, Refusal> {
    let actor = actor.as_bytes();
    let delta = T::apply(
        state.as_deref(),
        operation.as_bytes(),
        Writer {
            dot: Dot { actor, counter },
            now_ms: 0,
        },
    )?;
    let delta = Some(delta.state);
    let joined = join::<T>(state, &delta);
    assert!(!T::IS_DELTA_WHOLE || joined == delta, "{operation}");
    Ok(joined)
}

fn apply<T: DataType>(state: &State, operation: &str, actor: &str, counter: u64) -> State {
    try_apply::<T>(state, operation, actor, counter).unwrap()
}

/// The operations one after the other, by the actor `a` with the counters from 1.
fn sequence<T: DataType>(operations: &[&str]) -> State {
    let numbered = operations.iter().zip(1..);
    numbered.fold(None, |state, (operation, counter)| {
        apply::<T>(&state, operation, "a", counter)
    })
}

fn view<T: DataType>(state: &State) -> String {
    String::from_utf8(T::view(state.as_ref().unwrap()).unwrap()).unwrap()
}

fn shown<T: DataType>(operations: &[&str]) -> String {
    view::<T>(&sequence::<T>(operations))
}

/// After `before`, the same actor applies `left` while another applies `right`.
fn concurrent<T: DataType>(before: &[&str], left: &str, right: &str) -> String {
    let base = sequence::<T>(before);
    view::<T>(&join::<T>(
        &apply::<T>(&base, left, "a", 100),
        &apply::<T>(&base, right, "b", 1),
    ))
}

fn refusal<T: DataType>(before: &[&str], operation: &str) -> Refusal {
    try_apply::<T>(&sequence::<T>(before), operation, "a", 100).unwrap_err()
}

#[test]
fn counter_is_exact_and_refuses_overflow() {
    let most = r#"{"increment": 9223372036854775807}"#;
    assert_eq!(
        shown::<Counter>(&[r#"{"increment":1}"#, r#"{"increment":-3.0}"#]),
        "-2"
    );
    assert_eq!(
        shown::<Counter>(&[r#"{"increment":-9223372036854775808}"#, most]),
        "-1"
    );
    assert_eq!(
        refusal::<Counter>(&[most], r#"{"increment":1}"#),
        Refusal::Overflow
    );
    let beyond = join::<Counter>(
        &apply::<Counter>(&None, most, "a", 1),
        &apply::<Counter>(&None, most, "b", 1),
    );
    assert_eq!(view::<Counter>(&beyond), "18446744073709551614");
    assert_eq!(
        view::<Counter>(&apply::<Counter>(&beyond, r#"{"increment":-1}"#, "a", 2)),
        "18446744073709551613"
    );
    for amount in ["1.5", r#""1""#, "9223372036854775808", "null"] {
        let refused = refusal::<Counter>(&[], &format!(r#"{{"increment":{amount}}}"#));
        assert_eq!(refused.code(), "malformed-operation", "{amount}");
    }
}

#[test]
fn set_is_sorted_by_value_and_a_concurrent_add_wins() {
    let all = shown::<Set>(&[r#"{"add":["b",10,9,9.0,-1.5,"a b","a",null,{"b":1, "a":2},"007"]}"#]);
    assert_eq!(all, r#"[null,-1.5,9,10,"007","a","a b","b",{"a":2,"b":1}]"#);
    assert_eq!(
        shown::<Set>(&[r#"{"add":[1,10]}"#, r#"{"remove":[1]}"#]),
        "[10]"
    );
    let add = r#"{"add":["x"]}"#;
    assert_eq!(
        concurrent::<Set>(&[add], add, r#"{"remove":["x"]}"#),
        r#"["x"]"#
    );
    assert_eq!(
        concurrent::<Set>(&[add], r#"{"add":["y"]}"#, r#"{"remove":["x"]}"#),
        r#"["y"]"#
    );
}

#[test]
fn removals_leave_nothing_behind() {
    let mut set = None;
    let mut map = None;
    for round in 1..2_000 {
        let gone = round - 1;
        let (actor, other) = if round % 2 == 0 {
            ("a", "b")
        } else {
            ("b", "a")
        };
        set = apply::<Set>(
            &set,
            &format!(r#"{{"add":[{round}],"remove":[{gone}]}}"#),
            actor,
            round + 1,
        );
        map = apply::<Map>(
            &map,
            &format!(r#"{{"increment":{{"{round}":1}},"remove":["{gone}"]}}"#),
            other,
            round + 1,
        );
    }
    assert_eq!(view::<Map>(&map), r#"{"1999":1}"#);
    assert!(set.unwrap().len() < 32 && map.unwrap().len() < 64);
}

#[test]
fn removed_cart_item_stays_removed_and_a_concurrent_add_keeps_only_its_own_quantity() {
    let two = r#"{"add":{"milk":2}}"#;
    let remove = r#"{"remove":["milk"]}"#;
    assert_eq!(
        concurrent::<Cart>(&[two], r#"{"add":{"eggs":6}}"#, remove),
        r#"{"items":{"eggs":6}}"#
    );
    assert_eq!(
        concurrent::<Cart>(&[two], r#"{"add":{"milk":1}}"#, remove),
        r#"{"items":{"milk":1}}"#
    );
    assert_eq!(
        concurrent::<Cart>(&[two], two, two),
        r#"{"items":{"milk":6}}"#
    );
    assert_eq!(
        concurrent::<Cart>(&[two], r#"{"set":{"milk":9}}"#, r#"{"set":{"milk":10}}"#),
        r#"{"items":{"milk":10}}"#
    );
    assert_eq!(
        shown::<Cart>(&[two, r#"{"set":{"milk":0}}"#]),
        r#"{"items":{}}"#
    );
    assert_eq!(
        refusal::<Cart>(&[two], r#"{"add":{"milk":-1}}"#).code(),
        "malformed-operation"
    );
}

#[test]
fn map_nests_and_does_not_mix_concurrent_objects() {
    let first = r#"{"set":{"address":{"city":"Bergen","zip":5003},"old":[2,1],"visits":5,"":{}},"add":{"tags":["b"]}}"#;
    let second = r#"{"set":{"na\"me":"Ann"},"remove":["old"],"increment":{"visits":1},"add":{"tags":["a"]},
        "discard":{"tags":["b"]},"update":{"address":{"set":{"city":"Oslo"},"increment":{"zip":1}}}}"#;
    assert_eq!(
        shown::<Map>(&[first, second]),
        r#"{"":{},"address":{"city":"Oslo","zip":5004},"na\"me":"Ann","tags":["a"],"visits":6}"#
    );
    assert_eq!(
        concurrent::<Map>(&[], r#"{"set":{"a":{"x":1}}}"#, r#"{"set":{"a":{"y":2}}}"#),
        r#"{"a":{"y":2}}"#
    );
    assert_eq!(
        shown::<Map>(&[
            first,
            r#"{"remove":["address","visits","tags","old",""],"add":{"old":[3]}}"#
        ]),
        r#"{"old":[3]}"#
    );
    for wrong in [
        r#"{"increment":{"tags":1}}"#,
        r#"{"add":{"visits":[1]}}"#,
        r#"{"update":{"visits":{"remove":[]}}}"#,
    ] {
        assert_eq!(
            refusal::<Map>(&[first], wrong).code(),
            "wrong-type",
            "{wrong}"
        );
    }
    assert_eq!(
        refusal::<Map>(&[], r#"{"set":{"n":1},"increment":{"n":1}}"#).code(),
        "malformed-operation"
    );
    let deep = format!(r#"{{"set":{}1{}}}"#, r#"{"a":"#.repeat(33), "}".repeat(33));
    assert_eq!(refusal::<Map>(&[], &deep).code(), "too-large");
}

#[test]
fn array_that_was_set_takes_concurrent_adds_and_discards() {
    let set = r#"{"set":{"t":[2,1,2]}}"#;
    assert_eq!(shown::<Map>(&[set]), r#"{"t":[2,1,2]}"#);
    for (left, right, expected) in [
        (
            r#"{"add":{"t":[3]}}"#,
            r#"{"add":{"t":[0]}}"#,
            r#"{"t":[0,1,2,3]}"#,
        ),
        (
            r#"{"add":{"t":[3]}}"#,
            r#"{"discard":{"t":[2.0]}}"#,
            r#"{"t":[1,3]}"#,
        ),
        (
            r#"{"add":{"t":[2]}}"#,
            r#"{"discard":{"t":[2,1]}}"#,
            r#"{"t":[2]}"#,
        ),
        (
            r#"{"add":{"t":[3]}}"#,
            r#"{"remove":["t"]}"#,
            r#"{"t":[3]}"#,
        ),
        (
            r#"{"add":{"t":[3]}}"#,
            r#"{"set":{"t":[4]}}"#,
            r#"{"t":[3,4]}"#,
        ),
        (
            r#"{"discard":{"t":[1]}}"#,
            r#"{"set":{"t":[4,1]}}"#,
            r#"{"t":[4,1]}"#,
        ),
        (r#"{"discard":{"t":[1]}}"#, r#"{"discard":{"t":[2]}}"#, "{}"),
    ] {
        assert_eq!(concurrent::<Map>(&[set], left, right), expected);
        assert_eq!(concurrent::<Map>(&[set], right, left), expected);
        let [left, right] = [left, right].map(|inner| format!(r#"{{"update":{{"o":{inner}}}}}"#));
        assert_eq!(
            concurrent::<Map>(&[r#"{"set":{"o":{"t":[2,1,2]}}}"#], &left, &right),
            format!(r#"{{"o":{expected}}}"#)
        );
    }
}

#[test]
fn array_of_the_first_format_merges_with_its_later_changes() {
    let old = Some(b"\xffm\x01\x01\x01a\x02\x03\x02t\0\x01\x02\x05[2,1]".to_vec());
    assert_eq!(apply::<Map>(&None, r#"{"set":{"t":[2,1]}}"#, "a", 2), old);
    let new = apply::<Map>(&old, r#"{"discard":{"t":[2]}}"#, "a", 3);
    assert_eq!(
        new.as_deref().unwrap(),
        b"\xffm\x02\x01\x01a\x03\0\x03\x02t\0\x03\x21\x02\x05[2,1]\x01\x02"
    );
    assert_eq!(view::<Map>(&join::<Map>(&old, &new)), r#"{"t":[1]}"#);
}

#[test]
fn emptied_object_stays_only_if_it_was_set() {
    let clear = r#"{"update":{"o":{"clear":true}}}"#;
    assert_eq!(
        shown::<Map>(&[r#"{"set":{"o":{"x":1}}}"#, clear]),
        r#"{"o":{}}"#
    );
    assert_eq!(
        shown::<Map>(&[r#"{"update":{"o":{"set":{"x":1}}}}"#, clear]),
        "{}"
    );
}

#[test]
fn max_and_min_order_timestamps_by_time() {
    for [earlier, later] in [
        ["2026-01-01T10:00:00Z", "2026-01-01T10:00:00.500Z"],
        ["2026-01-01T12:00:00+05:00", "2026-01-01T10:00:00Z"],
        ["2026-01-01T09:00:00Z", "2026-01-01 10:00:00+00"],
        ["2026-01-02T01:00:00+05:00", "2026-01-02"],
    ] {
        let [one, other] = [earlier, later].map(|time| format!(r#"{{"offer":"{time}"}}"#));
        for offers in [[one.as_str(), &other], [&other, &one]] {
            assert_eq!(shown::<Max>(&offers), format!(r#""{later}""#));
            assert_eq!(shown::<Min>(&offers), format!(r#""{earlier}""#));
        }
    }
}

#[test]
fn max_and_min_compare_exactly() {
    let offers = [
        r#"{"offer":9007199254740992}"#,
        r#"{"offer":9007199254740993}"#,
        r#"{"offer":-0.50}"#,
        r#"{"offer":10}"#,
    ];
    assert_eq!(shown::<Max>(&offers), "9007199254740993");
    assert_eq!(shown::<Min>(&offers), "-0.5");
    assert_eq!(
        shown::<Max>(&[r#"{"offer":"b"}"#, r#"{"offer":"007"}"#]),
        r#""b""#
    );
    assert_eq!(
        refusal::<Max>(&[], r#"{"offer":[1]}"#).code(),
        "malformed-operation"
    );
    assert_eq!(
        refusal::<Max>(&[], r#"{"offer":100e999999999}"#).code(),
        "too-large"
    );
}

fn check_input<T: DataType>() {
    let first = T::OPERATIONS[0];
    let state = sequence::<T>(T::OPERATIONS);
    assert_eq!(
        shown::<T>(&[&format!("\u{feff} \t{first}\r\n")]),
        shown::<T>(&[first])
    );
    assert_eq!(
        T::view(view::<T>(&state).as_bytes()),
        Err(Refusal::InvalidState)
    );
    assert_eq!(
        refusal::<T>(&[], r#"{"frobnicate":1}"#).code(),
        "unknown-operation"
    );
    for bad in ["", "{}", "1", "[", r#"{"frobnicate":1}"#] {
        assert!(
            refusal::<T>(&[], bad).message::<T>().ends_with(T::USAGE),
            "{bad}"
        );
    }
    // A damaged state is refused, or is another canonical state on which everything works.
    let bytes = sequence::<T>(&T::OPERATIONS[..5]).unwrap();
    for index in 0..bytes.len() {
        for byte in [0, 1, 2, b'"', b'9', 0x80, 0xFF] {
            let mut damaged = bytes.clone();
            damaged[index] = byte;
            if let Ok(view) = T::view(&damaged) {
                mergeable::json::Json::parse(&view).unwrap();
                assert_eq!(T::join(&damaged, &damaged).unwrap(), damaged);
                assert_eq!(T::join(&damaged, &bytes), T::join(&bytes, &damaged));
                T::view(&T::join(&damaged, &bytes).unwrap()).unwrap();
            }
        }
    }
}

/// Three replicas apply typical operations and merge at random; every state that they reach must keep the laws.
fn check_laws<T: DataType>() {
    let mut seed = 0x2545_F491_4F6C_DD1D_u64;
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % bound
    };
    let actors = ["a", "b", "c"];
    for _ in 0..100 {
        let mut replicas: [State; 3] = Default::default();
        let mut one_actor = None;
        let mut fresh_actors = None;
        for counter in 1..20 {
            let here = below(3);
            let there = (here + 1 + below(2)) % 3;
            let operation = T::OPERATIONS[below(T::OPERATIONS.len())];
            let other = T::OPERATIONS[below(T::OPERATIONS.len())];
            let state = &replicas[here];

            one_actor = apply::<T>(&one_actor, operation, "a", counter);
            fresh_actors = apply::<T>(&fresh_actors, operation, &counter.to_string(), 1);
            assert_eq!(view::<T>(&one_actor), view::<T>(&fresh_actors), "anonymous");

            let left = apply::<T>(state, operation, actors[here], counter);
            let right = apply::<T>(state, other, "z", 1);
            let orders = [
                apply::<T>(&left, other, "z", 1),
                apply::<T>(&right, operation, actors[here], counter),
            ];
            let merged = view::<T>(&join::<T>(&left, &right));
            assert!(
                orders.iter().any(|order| view::<T>(order) == merged),
                "serial: {operation} {other} {merged}"
            );

            assert_eq!(
                apply::<T>(&left, operation, actors[here], counter),
                left,
                "retry"
            );
            let twice = join::<T>(
                &apply::<T>(state, operation, "z", 1),
                &apply::<T>(&replicas[there], operation, "z", 1),
            );
            let both = join::<T>(state, &replicas[there]);
            assert_eq!(
                view::<T>(&twice),
                view::<T>(&apply::<T>(&both, operation, "z", 1)),
                "replay: {operation}"
            );

            let [a, b, c] = &replicas;
            assert_eq!(join::<T>(a, a), *a);
            assert_eq!(join::<T>(a, b), join::<T>(b, a));
            assert_eq!(
                join::<T>(&join::<T>(a, b), c),
                join::<T>(a, &join::<T>(b, c))
            );
            replicas[here] = if below(3) == 0 {
                join::<T>(&left, &replicas[there])
            } else {
                left
            };
        }
    }
}

macro_rules! for_each_type {
    ($($name:ident: $type:ty),*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn accepts_untidy_input_and_refuses_bad_input() {
                check_input::<$type>();
            }

            #[test]
            fn keeps_the_laws() {
                check_laws::<$type>();
            }
        }
    )*};
}

for_each_type!(counter: Counter, set: Set, map: Map, cart: Cart, max: Max, min: Min);

#[test]
fn simple_members_are_sorted_like_any_others() {
    let add = r#"{"add":["a b","a","",100,9,0,1000000000000000000,"a!","b",10]}"#;
    let sorted = r#"0,9,10,100,1000000000000000000,"","a","a b","a!","b""#;
    assert_eq!(shown::<Set>(&[add]), format!("[{sorted}]"));
    assert_eq!(
        shown::<Set>(&[add, r#"{"add":[-1]}"#]),
        format!("[-1,{sorted}]")
    );
}

fn answer<T: Queried>(state: &State, query: &str) -> Result<String, &'static str> {
    T::query(state.as_ref().unwrap(), query.as_bytes())
        .map(|answer| String::from_utf8(answer).unwrap())
        .map_err(|refusal| refusal.for_query::<T>().0)
}

#[test]
fn set_answers_by_value_and_counts_concurrent_additions_once() {
    let base = sequence::<Set>(&[
        r#"{"add":[1,10,"gone",{"b":1,"a":2}]}"#,
        r#"{"remove":["gone"]}"#,
    ]);
    let add = r#"{"add":["x"]}"#;
    let set = join::<Set>(
        &apply::<Set>(&base, add, "a", 9),
        &apply::<Set>(&base, add, "b", 2),
    );
    let query = r#"{"size":true,"contains":[1.0,"1",100,"gone",{"a":2,"b":1},"x",1]}"#;
    assert_eq!(
        answer::<Set>(&set, query).unwrap(),
        r#"{"contains":[true,false,false,false,true,true,true],"size":4}"#
    );
    assert_eq!(
        answer::<Set>(&set, r#"{"contains":[]}"#).unwrap(),
        r#"{"contains":[]}"#
    );
    assert_eq!(answer::<Set>(&set, r#"{"has":[1]}"#), Err("unknown-query"));
    for bad in ["", "{}", "[1]", r#"{"contains":"x"}"#, r#"{"size":false}"#] {
        assert_eq!(answer::<Set>(&set, bad), Err("malformed-query"), "{bad}");
    }
}

#[test]
fn map_answers_with_the_named_fields_however_many_are_named() {
    let map = sequence::<Map>(&[
        r#"{"set":{"a":{"b":1},"ab":2,"a\"":3,"z":4},"add":{"tags":["x"]},"increment":{"n":5}}"#,
        r#"{"remove":["z"]}"#,
    ]);
    for absent in [0, 2_000] {
        let others: String = (0..absent)
            .map(|number| format!(r#","{number}""#))
            .collect();
        let query = format!(r#"{{"fields":["tags","a","z","n","a","b"{others}]}}"#);
        assert_eq!(
            answer::<Map>(&map, &query).unwrap(),
            r#"{"a":{"b":1},"n":5,"tags":["x"]}"#
        );
    }
    assert_eq!(
        answer::<Map>(&map, r#"{"fields":[1]}"#),
        Err("malformed-query")
    );
}

/// An operation with very many names decodes the whole state, so padding it with names that change nothing gives the reference.
fn check_skipping<T: DataType>(operation: impl Fn(usize, usize, &str) -> String) {
    let padding: String = (0..1_001)
        .map(|number| format!(r#","absent {number}""#))
        .collect();
    let mut seed = 1_u64;
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % bound
    };
    for _ in 0..3 {
        let mut replicas: [State; 3] = Default::default();
        for step in 2..80 {
            let here = below(3);
            // Some writers are those of an exact bucket.
            let (actor, counter) = match below(4) {
                0 => (format!("{} {step}", below(9)), 1),
                _ => ((3 * here).to_string(), step),
            };
            let names = [below(12), below(12)];
            let after = ["", &padding].map(|padding| {
                apply::<T>(
                    &replicas[here],
                    &operation(names[0], names[1], padding),
                    &actor,
                    counter,
                )
            });
            assert_eq!(after[0], after[1], "step {step}");
            replicas[here] = join::<T>(&after[0], &replicas[below(3)]);
        }
    }
}

#[test]
fn skipping_entries_gives_the_bytes_that_decoding_all_gives() {
    check_skipping::<Set>(|one, other, padding| {
        format!(r#"{{"add":[{one}],"remove":[{other}{padding}]}}"#)
    });
    check_skipping::<Map>(|one, other, padding| {
        let change = match one % 3 {
            0 => format!(r#""increment":{{"{one}":1}}"#),
            1 => format!(r#""set":{{"{one}":{{"x":{other}}}}}"#),
            _ => format!(r#""add":{{"{one}":[{other}]}}"#),
        };
        format!(r#"{{{change},"remove":["{other}"{padding}]}}"#)
    });
}
