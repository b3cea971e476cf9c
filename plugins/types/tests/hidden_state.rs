//! A validator sees only views, so what a state holds beyond its view must not decide what later operations do.
//!
//! `REJOIN_SEED` chooses other histories.

use mergeable::json::Json;
use std::collections::BTreeMap;
use types::cart::Cart;
use types::counter::Counter;
use types::extreme::{Max, Min};
use types::map::{LwwMap, Map};
use types::set::Set;
use types::{DataType, Dot, Refusal, Writer};

const HISTORIES: usize = 150;
const STEPS: u64 = 8;
const ACTORS: [&[u8]; 3] = [b"a", b"b", b"c"];
const AMOUNTS: &[&str] = &["0", "1", "1.0", "-1", "9223372036854775807"];
const LISTS: &[&str] = &["[]", "[1]", "[2]", "[2,1.0,2]"];

fn apply<T: DataType>(
    state: Option<&[u8]>,
    operation: &str,
    actor: usize,
    counter: u64,
    now_ms: u64,
) -> Result<Vec<u8>, Refusal> {
    let dot = Dot {
        actor: ACTORS[actor],
        counter,
    };
    let delta = T::apply(state, operation.as_bytes(), Writer { dot, now_ms })?.state;
    Ok(T::join(state.unwrap_or(&delta), &delta).unwrap())
}

fn view<T: DataType>(state: &[u8]) -> String {
    String::from_utf8(T::view(state).unwrap()).unwrap()
}

/// Leaves out the one known difference: an object that an operation empties stays only if it was written with `set`.
fn drop_emptied_objects(after: &mut Json, before: &Json) {
    let (Json::Object(fields), Json::Object(earlier)) = (after, before) else {
        return;
    };
    let empty = Json::Object(Vec::new());
    fields.retain_mut(|(name, value)| {
        earlier
            .iter()
            .find(|(known, _)| known == name)
            .is_none_or(|(_, old)| {
                drop_emptied_objects(value, old);
                *value != empty || !matches!(old, Json::Object(inner) if !inner.is_empty())
            })
    });
}

/// The view after an operation whose clock is behind all others, or the code of its refusal.
fn outcome<T: DataType>(
    state: &[u8],
    before: &Json,
    operation: &str,
    actor: usize,
) -> Result<String, &'static str> {
    let after =
        apply::<T>(Some(state), operation, actor, 100, 1).map_err(|refusal| refusal.code())?;
    let shown = T::view(&after).unwrap();
    let mut shown = Json::parse(&shown).unwrap();
    drop_emptied_objects(&mut shown, before);
    Ok(String::from_utf8(shown.to_bytes()).unwrap())
}

/// Repeats an operation for as long as it leaves the view alone, with a new name for each `ABSENT`. Every actor may leave a record.
fn grows_unseen<T: DataType>(state: &[u8], operation: &str) -> bool {
    let before = view::<T>(state);
    let mut state = state.to_vec();
    let mut sizes = Vec::new();
    for round in 0..9 {
        let operation = operation.replace("ABSENT", &round.to_string());
        match apply::<T>(Some(&state), &operation, round % 3, 100 + round as u64, 1) {
            Ok(after) if view::<T>(&after) == before => state = after,
            _ => return false,
        }
        sizes.push(state.len());
    }
    sizes[8] > sizes[5]
}

fn check<T: DataType>(operations: &[String]) {
    let mut seed: u64 = std::env::var("REJOIN_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("REJOIN_SEED={seed}");
    let mut below = |bound: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % bound
    };
    let mut by_view = BTreeMap::new();
    let mut compared = 0;
    for _ in 0..HISTORIES {
        let mut replicas: [Option<Vec<u8>>; 3] = Default::default();
        let mut history = String::new();
        for counter in 1..=STEPS {
            let [here, there] = [below(3), below(3)];
            let operation = &operations[below(operations.len())];
            let now_ms = [2, 3, u64::MAX][below(3)];
            let Ok(mut state) =
                apply::<T>(replicas[here].as_deref(), operation, here, counter, now_ms)
            else {
                continue;
            };
            if let Some(other) = &replicas[there] {
                state = T::join(&state, other).unwrap();
            }
            history += &format!("{here} applies {operation} at {now_ms}, and merges {there}\n");

            let shown = view::<T>(&state);
            let before = Json::parse(shown.as_bytes()).unwrap();
            let outcomes = Vec::from_iter(
                operations
                    .iter()
                    .map(|next| outcome::<T>(&state, &before, next, there)),
            );
            let (expected, first) = by_view
                .entry(shown.clone())
                .or_insert_with(|| (outcomes.clone(), history.clone()));
            for (index, next) in operations.iter().enumerate() {
                assert_eq!(
                    outcomes[index], expected[index],
                    "{next} on {shown} after\n{history}and after\n{first}"
                );
            }
            compared += usize::from(*first != history);

            for next in [operation, &operations[below(operations.len())]] {
                assert!(
                    !grows_unseen::<T>(&state, next),
                    "{next} grows the state after\n{history}"
                );
            }
            replicas[here] = Some(state);
        }
    }
    assert!(compared > HISTORIES, "too few histories had the same view");
}

/// Each pattern with each of its values in place of `$`.
fn expand(patterns: &[(&str, &[&str])]) -> Vec<String> {
    patterns
        .iter()
        .flat_map(|(pattern, values)| values.iter().map(|value| pattern.replace('$', value)))
        .collect()
}

fn map_operations() -> Vec<String> {
    let mut operations = expand(&[
        (r#"{"set":{"f":$}}"#, LISTS),
        (
            r#"{"set":{"f":$}}"#,
            &["1.0", "9223372036854775808", "null", "{}", r#"{"f":[1]}"#],
        ),
        (r#"{"increment":{"f":$}}"#, AMOUNTS),
        (r#"{"add":{"f":$}}"#, LISTS),
        (r#"{"discard":{"f":$}}"#, LISTS),
        (
            r#"{"discard":{"f":[1,"ABSENT"]},$}"#,
            &[r#""add":{"f":[1]}"#, r#""increment":{"f":1}"#],
        ),
        (r#"{"remove":["$"]}"#, &["f", "ABSENT"]),
        (r#"{"update":{"ABSENT":{"add":{"f":$}}}}"#, &["[]"]),
        (r#"{"clear":$}"#, &["true"]),
    ]);
    let nested = Vec::from_iter(
        operations
            .iter()
            .map(|inner| format!(r#"{{"update":{{"f":{inner}}}}}"#)),
    );
    operations.extend(nested);
    operations
}

#[test]
fn map_acts_on_its_view() {
    check::<Map>(&map_operations());
}

#[test]
fn lww_map_acts_on_its_view() {
    check::<LwwMap>(&map_operations());
}

#[test]
fn counter_acts_on_its_view() {
    check::<Counter>(&expand(&[
        (r#"{"increment":$}"#, AMOUNTS),
        (r#"{"increment":-$}"#, &["9223372036854775807"]),
        (r#"{"reset":true$}"#, &["", r#","increment":1"#]),
    ]));
}

#[test]
fn set_acts_on_its_view() {
    check::<Set>(&expand(&[
        (r#"{"add":$}"#, LISTS),
        (r#"{"remove":[$]}"#, &["1.0", "2", r#""ABSENT""#]),
        (r#"{"clear":true,"add":$}"#, LISTS),
    ]));
}

#[test]
fn cart_acts_on_its_view() {
    check::<Cart>(&expand(&[
        (r#"{"add":{"f":$}}"#, AMOUNTS),
        (r#"{"set":{"f":$,"ABSENT":0}}"#, AMOUNTS),
        (r#"{"remove":["$"]}"#, &["f", "ABSENT"]),
        (r#"{"clear":true$}"#, &["", r#","add":{"f":1}"#]),
    ]));
}

#[test]
fn max_and_min_act_on_their_views() {
    let offers = expand(&[(
        r#"{"offer":$}"#,
        &["0", "-0.0", "1", "1.0", "1e30", r#""1""#],
    )]);
    check::<Max>(&offers);
    check::<Min>(&offers);
}
