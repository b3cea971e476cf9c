//! Two writers change the order of one list.

use crate::replica::Replica;
use crate::results::replicas;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

fn list(members: &str) -> String {
    json!({ "tags": Value::from_iter(members.chars().map(String::from)) }).to_string()
}

fn members(replica: &Replica) -> String {
    let shown: Value = serde_json::from_str(&replica.read().documents[0]).unwrap();
    let tags = shown["tags"].as_array().unwrap().iter();
    tags.map(|tag| tag.as_str().unwrap()).collect()
}

/// What the two saves come to: on one replica, and across a partition with either version prevailing.
fn results(base: &str, earlier: &str, later: &str) -> [String; 3] {
    let [mut one, mut two, _] = replicas(&list(base));
    let mut stale = two.read();
    one.update(&list(earlier));
    let mut both = Replica {
        stored: one.stored.clone(),
        ..two.clone()
    };
    both.save(&mut stale, Some(&list(later)));
    two.update(&list(later));
    let (mut first, mut second) = (one.clone(), two.clone());
    first.join(&two);
    second.join(&one);
    [both, first, second].map(|replica| members(&replica))
}

#[track_caller]
fn merges(base: &str, one: &str, other: &str, expected: &str) {
    assert_eq!(results(base, one, other), [expected; 3]);
    assert_eq!(results(base, other, one), [expected; 3]);
}

#[test]
fn swaps_at_both_ends_both_hold() {
    merges("abcdef", "bacdef", "abcdfe", "bacdfe");
}

#[test]
fn save_that_moves_nothing_undoes_no_move() {
    merges("abcdef", "fabcde", "abcdef", "fabcde");
    merges("abcdef", "fedcba", "abdef", "fedba");
}

#[test]
fn new_member_does_not_follow_a_neighbour_that_has_moved() {
    merges("abcd", "dabc", "abcdx", "dabcx");
    merges("abcde", "acdeb", "abxcde", "axcdeb");
}

#[test]
fn later_move_of_one_member_holds() {
    assert_eq!(results("abcde", "cabde", "abdec"), ["abdec"; 3]);
    assert_eq!(results("abcde", "abdec", "cabde"), ["cabde"; 3]);
}

#[test]
fn member_that_is_added_anew_has_its_new_place() {
    let [mut one, mut two, _] = replicas(&list("abc"));
    one.update(&list("bc"));
    one.update(&list("bca"));
    two.update(&list("xabc"));
    two.join(&one);
    assert_eq!(members(&two), "xbca");
}

#[test]
fn move_of_a_member_that_has_yet_to_arrive_holds() {
    let [mut one, mut two, _] = replicas(&list("ab"));
    one.update(&list("abxy"));
    two.save(&mut one.read(), Some(&list("aybx")));
    for [mut prevailing, other] in [[one.clone(), two.clone()], [two, one]] {
        prevailing.join(&other);
        assert_eq!(members(&prevailing), "aybx");
        assert_eq!(prevailing.load().deferred(), []);
    }
}

/// Each side moves its own members by two places or more, so that no other move explains its order.
#[test]
fn apart_from_the_other_side_s_member_each_order_holds() {
    const BASE: &str = "abcdefghij";
    let without = |text: &str, member| text.replace(member, "");
    for seed in 0..2_000 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut draw = || loop {
            let [from, to] = [(); 2].map(|()| rng.random_range(0..BASE.len()));
            if from.abs_diff(to) > 1 {
                let mut side = BASE.to_owned();
                let member = side.remove(from);
                side.insert(to, member);
                break (side, member);
            }
        };
        let [(earlier, first), (later, second)] = [draw(), draw()];
        for result in results(BASE, &earlier, &later) {
            let why = format!("{earlier} and {later} give {result}");
            assert_eq!(without(&result, second), without(&earlier, second), "{why}");
            assert_eq!(without(&result, first), without(&later, first), "{why}");
        }
    }
}
