//! Resets, clears and the times of `lww-map`; and operations of `exact` buckets that are retried at another replica.

use types::cart::Cart;
use types::counter::Counter;
use types::map::{LwwMap, Map};
use types::set::Set;
use types::{DataType, Dot, Writer};

/// Applies the operations of these indices, each under an actor of its own.
fn side<T: DataType>(operations: &[&str], order: &[usize], now_ms: u64) -> Vec<u8> {
    let state = order.iter().fold(None, |state: Option<Vec<u8>>, index| {
        let dot = Dot {
            actor: &[b'a' + *index as u8],
            counter: 1,
        };
        let delta = T::apply(
            state.as_deref(),
            operations[*index].as_bytes(),
            Writer { dot, now_ms },
        )
        .unwrap()
        .state;
        Some(T::join(state.as_ref().unwrap_or(&delta), &delta).unwrap())
    });
    state.unwrap()
}

/// The view after two sides have merged, whose clocks showed these times.
fn healed<T: DataType>(operations: &[&str], sides: [&[usize]; 2], times: [u64; 2]) -> String {
    let [one, other] = [0, 1].map(|index| side::<T>(operations, sides[index], times[index]));
    let joined = T::join(&one, &other).unwrap();
    assert_eq!(joined, T::join(&other, &one).unwrap());
    String::from_utf8(T::view(&joined).unwrap()).unwrap()
}

/// The third operation removes everything. `views` are the results of each of the first two alone, and of the third.
#[track_caller]
fn assert_retries_count_once<T: DataType>(operations: [&str; 3], views: [&str; 3]) {
    let healed = |sides, times| healed::<T>(&operations, sides, times);
    assert_eq!(healed([&[0, 1], &[1, 0]], [100, 200]), views[0]);
    assert_eq!(healed([&[0, 1], &[1, 0]], [200, 100]), views[1]);
    assert_ne!(healed([&[0, 1], &[1, 0]], [100, 100]), views[2]);
    for times in [[100, 200], [200, 100], [100, 100]] {
        assert_eq!(healed([&[0], &[0, 1]], times), views[1], "a late retry");
        assert_eq!(healed([&[0], &[0, 1, 2]], times), views[2]);
        assert_eq!(healed([&[0, 1], &[1, 0, 2]], times), views[2]);
    }
}

#[test]
fn retries_in_another_order_do_not_remove_each_other() {
    let clear = r#"{"clear":true}"#;
    assert_retries_count_once::<Set>(
        [r#"{"add":[1]}"#, r#"{"add":[1]}"#, clear],
        ["[1]", "[1]", "[]"],
    );
    assert_retries_count_once::<Set>(
        [
            r#"{"add":[1],"remove":[2]}"#,
            r#"{"add":[2],"clear":true}"#,
            clear,
        ],
        ["[1]", "[2]", "[]"],
    );
    let objects = [
        r#"{"set":{"a":{"p":1}}}"#,
        r#"{"set":{"a":{"q":2}}}"#,
        clear,
    ];
    assert_retries_count_once::<Map>(objects, [r#"{"a":{"p":1}}"#, r#"{"a":{"q":2}}"#, "{}"]);
    assert_retries_count_once::<LwwMap>(objects, [r#"{"a":{"p":1}}"#, r#"{"a":{"q":2}}"#, "{}"]);
    assert_retries_count_once::<Cart>(
        [
            r#"{"set":{"a":3}}"#,
            r#"{"remove":["a"],"add":{"a":2}}"#,
            clear,
        ],
        [
            r#"{"items":{"a":3}}"#,
            r#"{"items":{"a":2}}"#,
            r#"{"items":{}}"#,
        ],
    );
    assert_retries_count_once::<Counter>(
        [
            r#"{"reset":true,"increment":5}"#,
            r#"{"reset":true,"increment":7}"#,
            r#"{"reset":true}"#,
        ],
        ["5", "7", "0"],
    );
}

#[test]
fn late_retry_of_an_array_does_not_undo_a_discard() {
    let operations = [r#"{"set":{"t":[1,2]}}"#, r#"{"discard":{"t":[1]}}"#];
    assert_eq!(
        healed::<LwwMap>(&operations, [&[0, 1], &[0]], [1, 2]),
        r#"{"t":[2]}"#
    );
}

#[test]
fn a_replaced_value_leaves_none_of_its_text() {
    let state = side::<Map>(
        &[r#"{"set":{"a":"secret"}}"#, r#"{"set":{"a":1}}"#],
        &[0, 1],
        1,
    );
    assert!(!state.windows(6).any(|text| text == b"secret"));
}

#[test]
fn a_reset_or_a_clear_spares_what_it_has_not_seen() {
    let sides: [&[usize]; 2] = [&[0, 1], &[0, 2]];
    assert_eq!(
        healed::<Counter>(
            &[
                r#"{"increment":100}"#,
                r#"{"reset":true}"#,
                r#"{"increment":1}"#
            ],
            sides,
            [2, 1]
        ),
        "1"
    );
    let nested = [
        r#"{"set":{"a":{"p":1},"b":2}}"#,
        r#"{"update":{"a":{"clear":true}}}"#,
        r#"{"set":{"c":3}}"#,
    ];
    assert_eq!(
        healed::<Map>(&nested, sides, [2, 1]),
        r#"{"a":{},"b":2,"c":3}"#
    );
}

#[test]
fn the_later_of_concurrent_values_wins_only_in_an_lww_map() {
    let operations = [
        r#"{"set":{"a":"processing","b":false}}"#,
        r#"{"set":{"a":"shipped","b":true}}"#,
    ];
    let views = [
        r#"{"a":"processing","b":false}"#,
        r#"{"a":"shipped","b":true}"#,
    ];
    assert_eq!(
        healed::<LwwMap>(&operations, [&[0], &[1]], [1, 2]),
        views[1]
    );
    assert_eq!(
        healed::<LwwMap>(&operations, [&[0], &[1]], [2, 1]),
        views[0]
    );
    assert_eq!(healed::<Map>(&operations, [&[0], &[1]], [1, 2]), views[0]);
}

/// Stored states have these bytes.
#[test]
fn the_second_format_is_written_and_read_as_it_was() {
    let hex = |state: &[u8]| String::from_iter(state.iter().map(|byte| format!("{byte:02x}")));
    let counter = side::<Counter>(
        &[r#"{"increment":7}"#, r#"{"reset":true,"increment":2}"#],
        &[0, 1],
        9,
    );
    let map = side::<LwwMap>(&[r#"{"set":{"f":1}}"#, r#"{"set":{"f":2}}"#], &[0, 1], 9);
    assert_eq!(
        [hex(&counter), hex(&map)],
        [
            "ff630202016101016201010109c5bbf28808020200030601011c00060101080000",
            "ff6c0202016101016201020009c5bbf28808010aadd2b0a00e03026600031b0109000100070901013209"
        ]
    );
    assert_eq!(Counter::view(&counter).unwrap(), b"2");
    assert_eq!(LwwMap::view(&map).unwrap(), br#"{"f":2}"#);
}
