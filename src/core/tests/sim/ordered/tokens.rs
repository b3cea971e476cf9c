//! Ordered writes with tokens: each counts once under any faults, and none fails when a single node is lost.

use super::cluster::{counter_bucket, delete, increment, key, put, start, start_on};
use super::counter::{ActorChoice, Counter, INCREMENTS, count_in, is_refused, sum_in};
use super::repeating::{Ending, Repeaters};
use super::{SEEDS_DEFAULT, assert_caught, survey};
use rand::RngExt as _;
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use rejoin_core::machine::message::Message;
use rejoin_core::names::ClientId;
use rejoin_core::previous_release::PreviousRelease;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_sim::network::Outage;
use rejoin_sim::service::{Layout, Outcome, TIMEOUT_MS};
use std::collections::BTreeSet;

/// Without a request id, so that only its token can tell a repeat.
fn unnamed_increment(number: u8) -> PutRequest {
    let mut request = increment(number);
    request.terms.request_id.clear();
    request
}

/// Three nodes with the timers of a real cluster.
fn three_nodes(seed: u64, bucket: Properties) -> Repeaters {
    three_nodes_for(seed, bucket, Race::default())
}

#[derive(Clone, Copy, Default)]
struct Race {
    /// A node of the previous release keeps the others from voting.
    has_no_votes: bool,
    leaves_silent_primary: bool,
    /// Every other writer sends no token.
    is_mixed: bool,
    /// Deadlines are about as long as a round trip.
    is_impatient: bool,
    alter: Option<fn(&mut Message)>,
}

fn three_nodes_for(seed: u64, mut bucket: Properties, race: Race) -> Repeaters {
    bucket.previous_release = PreviousRelease::new(race.has_no_votes.then_some(10).into_iter());
    let layout = Layout {
        zones: vec![""; 3],
        announces: true,
        settings: RepairSettings {
            sign_of_life_ms: SIGN_OF_LIFE_MS,
            conditions_leave_silent_primary: race.leaves_silent_primary,
            ..RepairSettings::default()
        },
        alter: race.alter.unwrap_or(|_| {}),
        ..Layout::hasty(seed, BucketTable::from([(key().bucket().clone(), bucket)]))
    };
    Repeaters::new(start_on(seed, layout, ActorChoice::Given), 80, 5_000)
}

fn cut_off(clients: &mut Repeaters, node: usize) {
    let sides = [0, 1, 2].map(|other| other == node);
    let network = &mut clients.service.cluster.network;
    network.partition(&sides, Outage::Swallows);
}

fn counted(clients: &mut Repeaters) -> u128 {
    let (object, wall_ms) = clients.service.stored(&key());
    Counter::merged(object.live(wall_ms)).sum()
}

fn count_under_faults(seed: u64) -> Result<(), String> {
    let mut service = start(seed, counter_bucket(false), ActorChoice::Given, true);
    if seed.is_multiple_of(3) {
        service.keep_changing_members();
    }
    let late_ms = service.cluster.rng.random_range(1..40);
    let mut clients = Repeaters::new(service, late_ms, TIMEOUT_MS);
    let mut unsent = (0..INCREMENTS).map(unnamed_increment);
    for request in unsent.by_ref().take(5) {
        clients.begin(request);
    }
    let mut allowed = vec![0..=1; INCREMENTS.into()];
    while let Some((number, ending)) = clients.next_ending() {
        match ending {
            Ending::Stored(reply) => {
                allowed[number] = 1..=1;
                let view = reply.view.as_ref().and_then(|view| view.bytes());
                let count = count_in(sum_in(view.expect("a view")), number as u8);
                if count != 1 || reply.changed != Some(true) || reply.is_replayed {
                    return Err(format!("increment {number} was answered {reply:?}"));
                }
            }
            Ending::NotStored(_) => allowed[number] = 0..=0,
            Ending::Unknown(_) => {}
        }
        if let Some(request) = unsent.next() {
            clients.begin(request);
        }
    }
    clients.wait(2 * TIMEOUT_MS);
    let sum = counted(&mut clients);
    match (0..INCREMENTS).find(|it| !allowed[usize::from(*it)].contains(&count_in(sum, *it))) {
        Some(number) => Err(format!(
            "increment {number} counts {} times",
            count_in(sum, number)
        )),
        None => Ok(()),
    }
}

#[test]
fn survey_counts_each_increment_with_a_token_once() {
    survey(
        "survey_counts_each_increment",
        SEEDS_DEFAULT,
        count_under_faults,
    );
}

/// Four writers use one key while a node is lost. Then the key is deleted, and the node returns.
fn lose_one_node(seed: u64) -> Result<(), String> {
    let is_counter = seed.is_multiple_of(2);
    let (bucket, write): (_, fn(u8) -> PutRequest) = if is_counter {
        (counter_bucket(false), unnamed_increment)
    } else {
        (Properties::default(), |number| {
            put(vec![number], Vec::new())
        })
    };
    let mut clients = three_nodes(seed, bucket);
    // The nodes measure their round trips first.
    for _ in 0..12 {
        clients.begin(delete());
        clients.next_ending();
    }
    let rng = &mut clients.service.cluster.rng;
    let lost = rng.random_range(0..3);
    let lost_after = rng.random_range(0..12);
    let is_killed = rng.random();
    let mut unsent = (0..24).filter(|number| !is_refused(*number));
    let mut sent = Vec::from_iter(unsent.by_ref().take(4));
    sent.iter()
        .for_each(|number| _ = clients.begin(write(*number)));
    let mut views = BTreeSet::new();
    for ended in 0.. {
        match ended {
            _ if ended != lost_after => {}
            _ if is_killed => clients.service.crash(lost),
            _ => cut_off(&mut clients, lost),
        }
        match clients.next_ending() {
            None => break,
            Some((_, Ending::Stored(reply))) => views.extend(reply.view),
            Some((number, ending)) => return Err(format!("write {number} ended {ending:?}")),
        }
        if let Some(number) = unsent.next() {
            sent.push(number);
            clients.begin(write(number));
        }
    }
    let (object, _) = clients.service.stored(&key());
    let sum = Counter::merged(object.values().filter(|_| is_counter)).sum();
    let is_once = |number: &u8| {
        let copies = object
            .values()
            .filter(|it| it.bytes().expect("a value")[..] == [*number]);
        copies.count() + usize::from(count_in(sum, *number)) == 1
    };
    let counts = views
        .iter()
        .map(|view| sum_in(view.bytes().expect("a value")).count_ones());
    if !sent.iter().all(is_once)
        || (is_counter && !BTreeSet::from_iter(counts).into_iter().eq(1..=23))
    {
        return Err(format!(
            "{sent:?} left {object:?}, and were shown {views:?}"
        ));
    }
    cut_off(&mut clients, lost);
    clients.begin(delete());
    if !matches!(clients.next_ending(), Some((_, Ending::Stored(_)))) {
        return Err("the delete has failed".to_owned());
    }
    clients.service.cluster.network.heal();
    clients.wait(6_000);
    match clients.service.stored(&key()).0.values().count() {
        0 => Ok(()),
        _ => Err("a deleted value has returned".to_owned()),
    }
}

#[test]
fn survey_fails_no_write_when_one_node_is_lost() {
    // In the first two, a decider answers something else after an offer, and is lost before it answers that.
    let seeds = [343, 1_799_070_749_911_555_133].into_iter();
    for seed in seeds.chain(0..super::suite::size(SEEDS_DEFAULT)) {
        assert_eq!(lose_one_node(seed), Ok(()), "seed {seed}");
    }
}

/// Writers race for an absent key, over links so uneven that primaries are doubted at random.
fn race(seed: u64, race: Race) -> Result<(), String> {
    let mut clients = three_nodes_for(seed, Properties::default(), race);
    for _ in 0..12 {
        clients.begin(delete());
        clients.next_ending();
    }
    clients.late_ms = 20;
    if race.is_impatient {
        clients.timeout_ms = 60 + seed % 100;
    }
    clients.service.cluster.network.delay_ms = 0..=50;
    for number in 0..4 {
        let mut request = put(vec![number], Vec::new());
        request.terms.condition = Some(WriteCondition::IfAbsent);
        clients.has_tokens = !race.is_mixed || number % 2 == 1;
        clients.begin(request);
    }
    let endings = Vec::from_iter(std::iter::from_fn(|| clients.next_ending()));
    clients.wait(6_000);
    let (object, _) = clients.service.stored(&key());
    if object.values().count() > 1 {
        return Err(format!("both won: {object:?}"));
    }
    for (number, ending) in endings {
        let is_stored = object
            .values()
            .any(|it| it.bytes().expect("a value")[..] == [number as u8 - 12]);
        match ending {
            Ending::Stored(_) if !is_stored => return Err(format!("{number} is lost")),
            Ending::NotStored(error) if is_stored => return Err(format!("{number}: {error}")),
            _ => {}
        }
    }
    Ok(())
}

const LEAVING: Race = Race {
    has_no_votes: true,
    leaves_silent_primary: true,
    is_mixed: false,
    is_impatient: false,
    alter: None,
};

#[test]
fn survey_finds_one_winner_of_a_vote_whoever_sends_tokens() {
    let mixed = Race {
        is_mixed: true,
        ..Race::default()
    };
    survey("one_winner_of_a_vote", SEEDS_DEFAULT, |seed| {
        race(seed, mixed)
    });
}

#[test]
fn writers_with_and_without_tokens_have_one_winner_unless_they_leave_a_silent_primary() {
    let mixed = |leaves_silent_primary| Race {
        leaves_silent_primary,
        is_mixed: true,
        ..LEAVING
    };
    survey("with_and_without_tokens", SEEDS_DEFAULT, |seed| {
        race(seed, mixed(false))
    });
    assert_caught("both won", |seed| race(seed, mixed(true)));
}

#[test]
fn survey_finds_one_winner_although_deadlines_pass_while_offers_are_open() {
    let impatient = |seed: u64| Race {
        has_no_votes: seed.is_multiple_of(2),
        is_impatient: true,
        ..Race::default()
    };
    survey("although_deadlines_pass", SEEDS_DEFAULT, |seed| {
        race(seed, impatient(seed))
    });
}

#[test]
fn survey_finds_one_winner_among_doubted_primaries() {
    survey("among_doubted_primaries", SEEDS_DEFAULT, |seed| {
        race(seed, LEAVING)
    });
}

#[test]
fn deciders_that_do_not_compare_are_caught() {
    let unordered = |message: &mut Message| {
        if let Message::Write {
            offer: Some(offer), ..
        } = message
        {
            offer.is_ordered = false;
        }
    };
    let alter = Some(unordered as fn(&mut Message));
    assert_caught("both won", |seed| race(seed, Race { alter, ..LEAVING }));
}

#[test]
fn put_with_one_copy_does_not_wait_for_an_offer_that_nobody_answers() {
    let mut clients = three_nodes(1, Properties::default());
    cut_off(&mut clients, 0);
    clients.begin_at(0, put(vec![1], Vec::new()));
    clients.wait(10);
    let mut request = Box::new(put(vec![2], Vec::new()));
    request.options.w = Some(1);
    let client = ClientId(u64::MAX);
    let event = rejoin_core::machine::event::Event::Put {
        client,
        request,
        timeout_ms: 60,
    };
    let blocked = clients.service.cluster.nodes[0].machine_mut().in_flight();
    assert!(blocked > 0, "its offer is open");
    clients.service.submit_at(0, event);
    let outcome =
        std::iter::repeat_with(|| clients.service.next_outcome()).find(|it| it.0 == client);
    assert!(matches!(outcome, Some((_, Outcome::Put(Ok(_))))));
}
