//! The recipes of `docs/recipes.md` for a simulated month or more: every answer is right, and no key grows.

use crate::checker::combination::{Combination, Plugin, Quorums};
use crate::checker::lifelong::Sizes;
use crate::plugins::shipped;
use crate::run::{Run, key};
use crate::suite;
use bytes::Bytes;
use rejoin_core::bucket::Properties;
use rejoin_core::causality::version::Version;
use rejoin_core::collection::Separator;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{PutError, PutReply, ReadOptions, Ttl};
use rejoin_core::coordinator::scan::ScanRequest;
use rejoin_core::machine::event::Event;
use rejoin_core::names::ClientId;
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::storage::KeyOrder;
use rejoin_sim::service::{Outcome, TIMEOUT_MS};
use serde_json::json;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// A bucket of this type, or a plain one with collections.
fn start(data_type: Option<Plugin>, ttl_ms: Option<u64>) -> Run {
    let combination = Combination {
        plugin: data_type.unwrap_or(Plugin::Resolver),
        quorums: Quorums::Sloppy,
        features: [].into(),
    };
    let plugin = shipped(combination.plugin);
    let bucket = match data_type {
        Some(_) => plugin.bucket(&combination, 0),
        None => Properties {
            collection_separator: Separator::new("/").ok(),
            ..Properties::default()
        },
    };
    Run::new(
        1,
        &combination,
        Properties { ttl_ms, ..bucket },
        "anna/0000".to_owned(),
        Box::new(move |_, question| plugin.answer(question)),
        false,
    )
}

/// Compares the key's sizes after `early_rounds` with those at the end.
fn repeat(
    run: &mut Run,
    (early_rounds, rounds): (u64, u64),
    pause_ms: u64,
    mut round: impl FnMut(&mut Run, u64),
) {
    let mut early = Sizes::default();
    for number in 0..rounds {
        run.idle(pause_ms);
        round(run, number);
        if number + 1 == early_rounds {
            early = run.sizes();
        }
    }
    let late = run.sizes();
    println!("after {early_rounds} rounds: {early:?}; after {rounds}: {late:?}");
    assert!(late.is_bounded_by(early));
}

fn for_a_month(run: &mut Run, round: impl FnMut(&mut Run, u64)) {
    let rounds = suite::size(1_200);
    repeat(run, (rounds / 5, rounds), 31 * DAY_MS / rounds, round);
}

fn view(reply: Result<Box<PutReply>, PutError>) -> Bytes {
    let view = reply.expect("it is applied").view.expect("a view");
    view.bytes().expect("a value").clone()
}

fn limit_rate(windows: (u64, u64)) {
    let run = &mut start(Some(Plugin::Counter), Some(MINUTE_MS));
    repeat(run, windows, MINUTE_MS + 200, |run, window| {
        let requests = if window.is_multiple_of(10) { 4 } else { 1 };
        for count in 1..=requests {
            assert_eq!(
                view(run.write(run.update(r#"{"increment": 1}"#))),
                count.to_string(),
                "window {window}"
            );
        }
    });
}

#[test]
fn rate_limit_does_not_grow_in_700_windows() {
    limit_rate((100, 700));
}

#[test]
#[ignore = "long"]
fn rate_limit_does_not_grow_in_100_000_windows() {
    limit_rate((1_000, 100_000));
}

#[test]
fn name_has_one_owner_at_a_time_for_a_month() {
    for_a_month(&mut start(None, None), |run, round| {
        run.write(run.request(Version::tombstone(0)))
            .expect("the account is closed");
        let mut sign_up = |form: u64| {
            let mut put = run.update(&json!({ "email": form }).to_string());
            put.terms.condition = Some(WriteCondition::IfAbsent);
            put.terms.request_id = form.to_string().into();
            run.write(put).map(|reply| reply.is_replayed)
        };
        assert!(!sign_up(2 * round).expect("the name is free"));
        assert!(sign_up(2 * round).expect("it is the same form"));
        assert!(matches!(
            sign_up(2 * round + 1),
            Err(PutError::Condition(_))
        ));
    });
}

#[test]
fn likes_count_once_for_a_month() {
    const USERS: u64 = 20;
    for_a_month(&mut start(Some(Plugin::Set), None), |run, round| {
        let like = run.update(&json!({"add": [round % USERS]}).to_string());
        assert_eq!(
            run.write(like).expect("a like").changed,
            Some(round < USERS)
        );
        let states = run.get().expect("a reply").versions;
        assert_eq!(
            run.clients.query(states, r#"{"size":true}"#)["size"],
            USERS.min(round + 1)
        );
    });
}

#[test]
fn sessions_end_by_logout_or_expiry_for_a_month() {
    const TTL_MS: u64 = 30 * MINUTE_MS;
    for_a_month(
        &mut start(Some(Plugin::LwwMap), Some(TTL_MS)),
        |run, round| {
            let mut touch = run.update(r#"{"set": {"theme": "dark"}}"#);
            touch.terms.condition = Some(WriteCondition::IfPresent);
            touch.ttl = Ttl::Of(TTL_MS);
            assert!(matches!(
                run.write(touch.clone()),
                Err(PutError::Condition(_))
            ));
            assert_eq!(
                view(run.write(run.update(r#"{"set": {"user": "anna"}}"#))),
                r#"{"user":"anna"}"#
            );
            for _ in 0..2 {
                run.idle(TTL_MS * 2 / 3);
                assert_eq!(
                    view(run.write(touch.clone())),
                    r#"{"theme":"dark","user":"anna"}"#
                );
            }
            if round.is_multiple_of(2) {
                run.write(run.request(Version::tombstone(0)))
                    .expect("a logout");
                assert!(matches!(run.write(touch), Err(PutError::Condition(_))));
            }
        },
    );
}

#[test]
fn feed_shows_its_newest_items_for_a_month() {
    let run = &mut start(None, Some(30 * DAY_MS));
    for_a_month(run, |run, round| {
        let mut post = run.update(&round.to_string());
        post.key = key("typed", format!("anna/{round:04}"));
        post.terms.request_id = round.to_string().into();
        run.write(post).expect("a post");
        let request = Box::new(ScanRequest {
            bucket: run.clients.key.bucket().clone(),
            span: ScanSpan::new(
                &Bytes::from("anna/"),
                &Bytes::new(),
                &Bytes::new(),
                KeyOrder::Descending,
            ),
            items_max: 2,
            options: ReadOptions::default(),
        });
        let client = ClientId(0);
        run.service.submit(Event::Scan {
            client,
            request,
            timeout_ms: TIMEOUT_MS,
        });
        let (_, Outcome::Scanned(Ok(page))) = run.service.next_outcome() else {
            panic!("no page in round {round}");
        };
        let items = page
            .items
            .iter()
            .filter_map(|item| item.shown.versions[0].bytes().cloned());
        let newest = (0..=round).rev().take(2).map(|item| item.to_string());
        assert_eq!(Vec::from_iter(items), Vec::from_iter(newest));
    });
    assert_eq!(
        run.get().expect("a reply").versions,
        [],
        "the first item has expired"
    );
}
