//! Counters as sets of elements, so that the checker can judge each increment by itself.
//!
//! The n-th increment of a key adds 4^n. The n-th digit of the total, in base 4, then says how often it was counted.

/// Increments of one key. Their sum fits in 63 bits even if each is counted three times.
pub const INCREMENTS_PER_KEY: u64 = 30;

pub fn element(key: &str, place: u64) -> String {
    format!("{key}#{place}")
}

pub fn operation(place: u64) -> String {
    format!(r#"{{"increment": {}}}"#, 1u64 << (2 * place))
}

/// The increments in a total. One that was counted more than once also gives an element that nobody has added.
pub fn elements(key: &str, view: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(view);
    let Ok(total) = text.trim().parse::<u64>() else {
        return vec![text.into_owned()];
    };
    let mut found = Vec::new();
    for place in 0..32 {
        let times = (total >> (2 * place)) & 3;
        if times > 0 {
            found.push(element(key, place));
        }
        if times > 1 {
            found.push(format!("{} counted {times} times", element(key, place)));
        }
    }
    found
}

#[test]
fn a_total_shows_which_increments_were_counted_and_which_twice() {
    assert_eq!(operation(2), r#"{"increment": 16}"#);
    assert_eq!(elements("k", b"17"), ["k#0", "k#2"]);
    assert_eq!(elements("k", b"8"), ["k#1", "k#1 counted 2 times"]);
    assert_eq!(elements("k", b"-1"), ["-1"]);
}
