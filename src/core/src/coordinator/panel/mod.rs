//! The nodes that are asked for the N copies of a key, who stands in for whom, and what has come back.
//!
//! Dynamo 4.5, 4.6 (sloppy quorum: the first N healthy nodes). Knows nothing of time or network: the
//! coordinator reports answers, failures and silence.
//!
//! Each primary has a seat. If it is down, fails or is late, the next node of the preference list takes the
//! seat beside it. A seat counts once, whoever answers in it, so W answers lead to W copies.
//!
//! Invariant: once decided, later answers never change the verdict. A stand-in that knows nothing of the key counts
//! only when nobody is left who could know better, and never beside a node that has given the key away and whose heirs
//! have not answered: its silence must not hide an acknowledged write.

use super::durable::Durable;
use super::quorum::{Needed, Verdict};
use super::seat::{Asked, Errand, Seat, State, asked, errand};
use crate::names::NodeId;
use crate::ring::placement::Seats;
use std::collections::VecDeque;

mod counting;
mod inheriting;

/// All seats of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Panel {
    needed: Needed,
    durable: Durable,
    seats: Vec<Seat>,
    /// Who may still stand in, best first.
    bench: VecDeque<NodeId>,
    /// Spells of waiting that are over.
    spells: u32,
    /// Answers by those who have too much to do.
    turned_away: usize,
    verdict: Verdict,
}

impl Panel {
    /// Asks the primaries, and for those that are down whoever is next in the list, if there is one.
    pub fn new(seats: Seats, is_down: impl Fn(&NodeId) -> bool, needed: Needed) -> Self {
        let (mut bench, unlikely): (VecDeque<_>, VecDeque<_>) =
            seats.others.into_iter().partition(|node| !is_down(node));
        // Who will keep the key is sent it anyway, and is the last to keep it for somebody else.
        let (last, first): (VecDeque<_>, VecDeque<_>) = bench
            .into_iter()
            .partition(|node| seats.pending.contains(node));
        bench = first;
        bench.extend(last);
        let mut panel = Self {
            needed,
            durable: Durable::nothing(),
            seats: Vec::new(),
            bench,
            spells: 0,
            turned_away: 0,
            verdict: Verdict::Pending,
        };
        for home in seats.primaries {
            let stand_in = match is_down(&home) {
                true => panel.bench.pop_front(),
                false => None,
            };
            let node = stand_in.unwrap_or_else(|| home.clone());
            panel.seats.push(Seat {
                asked: vec![asked(node, true)],
                heirs: seats.heirs.get(&home).cloned().unwrap_or_default(),
                is_given_away: false,
                is_inherited: false,
                home,
                is_awaited: false,
            });
        }
        panel.bench.extend(unlikely);
        panel.decide();
        panel
    }

    /// The same, with so many durable answers among those that are needed.
    pub fn with_durable(mut self, durable: Durable) -> Self {
        self.durable = durable;
        self
    }

    /// The same, for a read by a process that has not met these nodes yet: who stands in for one of them and knows nothing
    /// does not count before it is met, or given up.
    pub fn awaiting(mut self, is_awaited: impl Fn(&NodeId) -> bool) -> Self {
        for seat in &mut self.seats {
            seat.is_awaited = is_awaited(&seat.home);
        }
        self
    }

    /// A node that was awaited was met: it is asked again if it could not be asked before.
    pub fn on_met(&mut self, node: &NodeId) -> Option<Errand> {
        let seat = self.seats.iter_mut().find(|seat| seat.home == *node)?;
        if !std::mem::take(&mut seat.is_awaited) || self.verdict != Verdict::Pending {
            return None;
        }
        match seat.asked.iter_mut().find(|asked| asked.node == *node) {
            Some(home) if home.state != State::Failed => return None,
            Some(home) => home.state = State::Silent,
            None => seat.asked.push(asked(node.clone(), false)),
        }
        Some(errand(node, node))
    }

    /// A node that was awaited is awaited no longer.
    pub fn on_given_up(&mut self, node: &NodeId) -> Verdict {
        for seat in &mut self.seats {
            seat.is_awaited &= seat.home != *node;
        }
        self.decide()
    }

    /// The same, with a seat taken by a coordinator that keeps no copy itself.
    pub fn led_by(mut self, me: &NodeId, seat: &NodeId) -> Self {
        self.bench.retain(|node| node != me);
        let mut freed = Vec::new();
        for taken in &mut self.seats {
            let is_mine = taken.home == *seat;
            let held = taken.asked.iter().any(|asked| asked.node == *me);
            if is_mine {
                freed.extend(taken.asked.drain(..).map(|asked| asked.node));
                taken.asked.push(asked(me.clone(), true));
            } else if held {
                taken.asked.clear();
            }
        }
        freed.retain(|node| node != me && node != seat);
        for node in freed.into_iter().rev() {
            self.bench.push_front(node);
        }
        for empty in self.seats.iter_mut().filter(|seat| seat.asked.is_empty()) {
            let node = self.bench.pop_front();
            let node = node.unwrap_or_else(|| empty.home.clone());
            empty.asked.push(asked(node, true));
        }
        self
    }

    /// Everyone who is asked so far.
    pub fn errands(&self) -> Vec<Errand> {
        let errands = self.seats.iter().flat_map(|seat| {
            seat.asked
                .iter()
                .map(|asked| errand(&seat.home, &asked.node))
        });
        errands.collect()
    }

    /// An answer; `knows` is whether it holds anything of the key. Only the first word of a node counts: what it
    /// said last may be about another request of the same ticket.
    pub fn on_answer(&mut self, from: &NodeId, knows: bool) -> Verdict {
        if let Some((counts, asked)) = self.find(from)
            && asked.state == State::Silent
        {
            asked.state = match knows || counts {
                true => State::Answered,
                false => State::Empty,
            };
        }
        self.decide()
    }

    /// Somebody will not answer. Another may be asked instead, as long as nothing is decided.
    pub fn on_failure(&mut self, from: &NodeId) -> (Verdict, Option<Errand>) {
        let Some((_, asked)) = self.find(from) else {
            return (self.verdict, None);
        };
        if asked.state != State::Silent {
            return (self.verdict, None);
        }
        asked.state = State::Failed;
        let seat = self.seats.iter().position(|seat| {
            seat.asked.iter().any(|asked| asked.node == *from)
                && !seat.has(State::Answered)
                && !seat.has(State::Silent)
        });
        let errand = match (self.verdict, seat) {
            (Verdict::Pending, Some(seat)) => self.call_heir(seat),
            _ => None,
        };
        (self.decide(), errand)
    }

    /// Somebody has too much to do. Another is asked instead, but no more than one for each seat in all: where everybody
    /// has too much to do, asking everybody would only make it worse.
    pub fn on_overloaded(&mut self, from: &NodeId) -> (Verdict, Option<Errand>) {
        self.turned_away += 1;
        if self.turned_away > self.seats.len() {
            self.bench.clear();
        }
        self.on_failure(from)
    }

    /// A spell of waiting is over: the seats that nobody has answered in get somebody else beside.
    pub fn on_late(&mut self) -> Vec<Errand> {
        self.spells += 1;
        let late: Vec<usize> = (0..self.seats.len())
            .filter(|seat| {
                let seat = &self.seats[*seat];
                let mut silent = seat.asked.iter().filter(|a| a.state == State::Silent);
                !seat.has(State::Answered) && silent.all(|asked| asked.is_waited_for)
            })
            .collect();
        for asked in self.seats.iter_mut().flat_map(|seat| &mut seat.asked) {
            asked.is_waited_for = true;
        }
        if self.verdict != Verdict::Pending {
            return Vec::new();
        }
        late.into_iter()
            .filter_map(|seat| self.fill(seat))
            .collect()
    }

    fn fill(&mut self, seat: usize) -> Option<Errand> {
        let seat = &mut self.seats[seat];
        // Who counts as down is asked when there is nobody else.
        let last =
            Some(seat.home.clone()).filter(|home| seat.asked.iter().all(|a| a.node != *home));
        let node = self.bench.pop_front().or(last)?;
        seat.asked.push(asked(node.clone(), false));
        Some(errand(&seat.home, &node))
    }

    /// The seat of a node, and whether it counts there though it knows nothing of the key.
    fn find(&mut self, node: &NodeId) -> Option<(bool, &mut Asked)> {
        self.seats.iter_mut().find_map(|seat| {
            let counts = seat.home == *node || seat.is_heir(node);
            let found = seat.asked.iter_mut().find(|asked| asked.node == *node)?;
            Some((counts, found))
        })
    }

    fn decide(&mut self) -> Verdict {
        if self.verdict == Verdict::Pending {
            let needed = (
                usize::from(self.needed.answers),
                usize::from(self.needed.primaries),
            );
            let primaries = self.primaries_possible();
            let hopeful = |seat: &&Seat| {
                seat.is_awaited || seat.asked.iter().any(|a| a.state != State::Failed)
            };
            let awaited = |seat: &&Seat| {
                seat.is_awaited && !seat.has(State::Answered) && !seat.has(State::Former)
            };
            let is_final = self.was_turned_away() || self.is_lost();
            let answers = match is_final && self.is_complete() {
                true => self.answered() + self.seats.iter().filter(awaited).count(),
                false => self.seats.iter().filter(hopeful).count(),
            };
            let durable = usize::from(self.durable.needed);
            let is_reached = self.answered() >= needed.0
                && self.primaries_answered() >= needed.1
                && self.durable_answered() >= durable;
            self.verdict = if is_reached {
                Verdict::Reached
            } else if answers < needed.0
                || primaries < needed.1
                || self.durable_possible() < durable
            {
                Verdict::Impossible
            } else {
                Verdict::Pending
            };
        }
        self.verdict
    }

    pub fn verdict(&self) -> Verdict {
        self.verdict
    }

    pub fn needed(&self) -> Needed {
        self.needed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::seat::Standing;
    use std::collections::BTreeMap;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn seats(primaries: &[&str], others: &[&str]) -> Seats {
        Seats {
            primaries: primaries.iter().map(|name| node(name)).collect(),
            pending: Vec::new(),
            heirs: BTreeMap::new(),
            others: others.iter().map(|name| node(name)).collect(),
        }
    }

    fn needs(answers: u8, primaries: u8) -> Needed {
        Needed { answers, primaries }
    }

    fn nobody(_: &NodeId) -> bool {
        false
    }

    fn told(errands: Vec<Errand>) -> Vec<String> {
        let tell = |errand: Errand| match errand.hint_for {
            Some(home) => format!("{} for {home}", errand.to),
            None => errand.to.to_string(),
        };
        errands.into_iter().map(tell).collect()
    }

    #[test]
    fn one_replica_that_answers_twice_counts_once() {
        let mut panel = Panel::new(seats(&["a", "b", "c"], &[]), nobody, needs(2, 0));
        assert_eq!(panel.on_answer(&node("a"), true), Verdict::Pending);
        assert_eq!(panel.on_answer(&node("a"), true), Verdict::Pending);
        assert_eq!(panel.on_answer(&node("b"), true), Verdict::Reached);
    }

    #[test]
    fn it_is_impossible_as_soon_as_too_few_are_left() {
        let mut panel = Panel::new(seats(&["a", "b", "c"], &[]), nobody, needs(2, 0));
        assert_eq!(panel.on_failure(&node("a")), (Verdict::Pending, None));
        assert_eq!(panel.on_failure(&node("b")), (Verdict::Impossible, None));
        assert_eq!(panel.on_answer(&node("b"), true), Verdict::Impossible);
    }

    #[test]
    fn a_failure_after_the_quorum_changes_nothing() {
        let mut panel = Panel::new(seats(&["a", "b"], &["c"]), nobody, needs(1, 0));
        assert_eq!(panel.on_answer(&node("a"), true), Verdict::Reached);
        assert_eq!(panel.on_failure(&node("b")), (Verdict::Reached, None));
        assert!(panel.is_complete());
        assert_eq!(panel.missing(), [node("b")]);
    }

    #[test]
    fn a_quorum_beyond_the_replicas_is_impossible_from_the_start() {
        let panel = Panel::new(seats(&["a", "b"], &["c"]), nobody, needs(3, 0));
        assert_eq!(panel.verdict(), Verdict::Impossible);
    }

    #[test]
    fn the_first_healthy_nodes_of_the_list_are_asked() {
        let down = |gone: &NodeId| *gone == node("b") || *gone == node("d");
        let panel = Panel::new(seats(&["a", "b", "c"], &["d", "e"]), down, needs(2, 0));
        assert_eq!(told(panel.errands()), ["a", "e for b", "c"]);
    }

    #[test]
    fn who_is_down_is_asked_all_the_same_if_there_is_nobody_else() {
        let panel = Panel::new(seats(&["a", "b"], &["c"]), |_| true, needs(2, 0));
        assert_eq!(told(panel.errands()), ["a", "b"]);
    }

    #[test]
    fn a_failed_primary_and_a_failed_stand_in_are_replaced_by_the_next() {
        let mut panel = Panel::new(seats(&["a", "b"], &["c", "d"]), nobody, needs(2, 0));
        let (_, first) = panel.on_failure(&node("b"));
        assert_eq!(told(first.into_iter().collect()), ["c for b"]);
        let (_, second) = panel.on_failure(&node("c"));
        assert_eq!(told(second.into_iter().collect()), ["d for b"]);
        panel.on_answer(&node("a"), true);
        assert_eq!(panel.on_answer(&node("d"), true), Verdict::Reached);
        assert_eq!((panel.answered(), panel.primaries_answered()), (2, 1));
        assert_eq!(panel.missing(), []);
    }

    #[test]
    fn who_is_overloaded_is_replaced_and_where_all_are_there_is_an_end_to_it() {
        let others = ["d", "e", "f", "g", "h", "i"];
        let mut panel = Panel::new(seats(&["a", "b", "c"], &others), nobody, needs(2, 0));
        let mut asked: VecDeque<NodeId> = panel.errands().into_iter().map(|e| e.to).collect();
        let mut count = asked.len();
        while let Some(node) = asked.pop_front() {
            let (_, errand) = panel.on_overloaded(&node);
            count += usize::from(errand.is_some());
            asked.extend(errand.map(|errand| errand.to));
        }
        assert_eq!((count, panel.verdict()), (6, Verdict::Impossible));
        assert!(panel.was_turned_away());
    }

    #[test]
    fn a_stand_in_that_knows_nothing_does_not_speak_for_who_is_overloaded() {
        let mut panel = Panel::new(seats(&["a", "b"], &["c", "d"]), nobody, needs(1, 0));
        panel.on_overloaded(&node("a"));
        panel.on_overloaded(&node("b"));
        assert_eq!(panel.on_answer(&node("c"), false), Verdict::Pending);
        let mut found = panel.clone();
        assert_eq!(found.on_answer(&node("d"), true), Verdict::Reached);
        assert_eq!(panel.on_answer(&node("d"), false), Verdict::Impossible);
    }

    #[test]
    fn a_late_primary_and_its_stand_in_count_as_one() {
        let mut panel = Panel::new(seats(&["a", "b", "c"], &["d"]), nobody, needs(2, 0));
        panel.on_answer(&node("a"), true);
        assert_eq!(told(panel.on_late()), ["d for b"]);
        assert_eq!(panel.silent(), [node("b"), node("c")]);
        let mut both = panel.clone();
        assert_eq!(both.on_answer(&node("d"), true), Verdict::Reached);
        let mut narrow = Panel::new(seats(&["a", "b"], &["d"]), nobody, needs(2, 0));
        narrow.on_late();
        narrow.on_answer(&node("a"), true);
        assert_eq!(narrow.on_answer(&node("d"), true), Verdict::Pending);
    }

    #[test]
    fn a_stand_in_that_knows_nothing_counts_only_when_nobody_could_know_better() {
        let down = |gone: &NodeId| *gone == node("b");
        let mut panel = Panel::new(seats(&["a", "b"], &["c"]), down, needs(1, 0));
        assert_eq!(panel.on_answer(&node("c"), false), Verdict::Pending);
        let mut answered = panel.clone();
        assert_eq!(answered.on_answer(&node("a"), false), Verdict::Reached);
        assert_eq!(panel.on_failure(&node("a")).0, Verdict::Reached);
        assert_eq!(panel.answered(), 1);
    }

    fn inherited(primaries: &[&str], heirs: &[(&str, &str)], others: &[&str]) -> Seats {
        let pair = |(old, new): &(&str, &str)| (node(old), vec![node(new)]);
        Seats {
            pending: heirs.iter().map(|(_, new)| node(new)).collect(),
            heirs: heirs.iter().map(pair).collect(),
            ..seats(primaries, others)
        }
    }

    #[test]
    fn the_heir_of_who_has_given_the_key_away_is_asked_first_and_counts_though_it_knows_nothing() {
        let seats = inherited(&["a"], &[("a", "d")], &["b", "c", "d"]);
        let mut panel = Panel::new(seats, nobody, needs(1, 0));
        let (verdict, errand) = panel.on_released(&node("a"), Standing::GaveAway, false);
        assert_eq!(verdict, Verdict::Pending);
        assert_eq!(told(errand.into_iter().collect()), ["d for a"]);
        assert_eq!(panel.on_answer(&node("d"), false), Verdict::Reached);
    }

    #[test]
    fn a_stand_in_that_knows_nothing_never_counts_beside_who_has_given_the_key_away() {
        let seats = inherited(&["a", "b"], &[("a", "d")], &["c", "d", "e"]);
        let mut panel = Panel::new(seats, |gone| *gone == node("b"), needs(1, 0));
        assert_eq!(panel.on_answer(&node("c"), false), Verdict::Pending);
        panel.on_released(&node("a"), Standing::GaveAway, false);
        let mut left = panel.clone();
        let (_, errand) = panel.on_failure(&node("d"));
        assert_eq!(told(errand.into_iter().collect()), ["e for a"]);
        assert_eq!(panel.on_answer(&node("e"), false), Verdict::Impossible);
        // What it left behind counts where nobody is left who could know better.
        left.on_failure(&node("d"));
        let mut former = Panel::new(
            inherited(&["a"], &[("a", "d")], &["c", "d"]),
            nobody,
            needs(1, 0),
        );
        let (verdict, _) = former.on_released(&node("a"), Standing::GaveAway, true);
        assert_eq!(verdict, Verdict::Pending, "its heir may know more");
        let (_, errand) = former.on_failure(&node("d"));
        assert!(errand.is_some());
        assert_eq!(former.on_answer(&node("c"), false), Verdict::Reached);
    }

    #[test]
    fn an_heir_that_stands_in_for_another_takes_the_seat_that_it_inherits() {
        let down = |gone: &NodeId| *gone == node("b");
        let seats = inherited(&["a", "b"], &[("a", "d")], &["d", "e"]);
        let mut panel = Panel::new(seats, down, needs(2, 0));
        assert_eq!(told(panel.errands()), ["a", "e for b"]);
        panel.on_failure(&node("e"));
        assert_eq!(panel.on_answer(&node("d"), false), Verdict::Pending);
        let (_, errand) = panel.on_released(&node("a"), Standing::GaveAway, false);
        assert_eq!(told(errand.into_iter().collect()), ["b"], "d counts for a");
        assert_eq!(panel.on_answer(&node("b"), true), Verdict::Reached);
    }

    #[test]
    fn heirs_count_for_nothing_that_an_outsider_says() {
        let seats = inherited(&["a"], &[("a", "d")], &["d"]);
        let mut panel = Panel::new(seats, nobody, needs(1, 0));
        panel.on_released(&node("a"), Standing::Outsider, false);
        assert_eq!(panel.on_answer(&node("d"), false), Verdict::Impossible);
    }

    #[test]
    fn a_stand_in_that_knows_nothing_does_not_count_for_a_primary_that_was_not_met_yet() {
        let awaited = |node: &NodeId| node.as_str() != "c";
        let mut panel = Panel::new(seats(&["a", "b"], &["c"]), nobody, needs(1, 0));
        panel = panel.awaiting(awaited);
        assert_eq!(panel.on_met(&node("a")), None, "it is being asked");
        panel.on_failure(&node("a"));
        assert_eq!(panel.on_answer(&node("c"), false), Verdict::Pending);
        let (verdict, _) = panel.on_failure(&node("b"));
        assert_eq!(verdict, Verdict::Pending, "b may come yet");
        let mut given_up = panel.clone();
        assert_eq!(given_up.on_given_up(&node("b")), Verdict::Reached);
        let again = told(panel.on_met(&node("b")).into_iter().collect());
        assert_eq!(again, ["b"]);
        assert_eq!(panel.on_answer(&node("b"), true), Verdict::Reached);
        // Nobody is left who could know better than who stands in for a.
        assert_eq!((panel.answered(), panel.primaries_answered()), (2, 1));
    }

    #[test]
    fn primaries_that_are_needed_are_waited_for_and_their_loss_is_final() {
        let mut panel = Panel::new(seats(&["a", "b", "c"], &["d", "e"]), nobody, needs(2, 2));
        panel.on_failure(&node("b"));
        assert_eq!(panel.on_answer(&node("d"), true), Verdict::Pending);
        assert_eq!(panel.on_answer(&node("a"), true), Verdict::Pending);
        assert_eq!(panel.clone().on_answer(&node("c"), true), Verdict::Reached);
        assert_eq!(panel.on_failure(&node("c")).0, Verdict::Impossible);
    }

    #[test]
    fn a_coordinator_without_a_copy_takes_the_seat_of_a_primary() {
        let down = |gone: &NodeId| ["a", "b"].contains(&gone.as_str());
        let panel = Panel::new(seats(&["a", "b"], &["c", "d", "e"]), down, needs(2, 0));
        assert_eq!(told(panel.errands()), ["c for a", "d for b"]);
        let led = panel.led_by(&node("d"), &node("a"));
        assert_eq!(told(led.errands()), ["d for a", "c for b"]);
    }
}
