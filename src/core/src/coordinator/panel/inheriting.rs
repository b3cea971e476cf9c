//! A read of a key whose owners change: who has given it away, and who has it from them (Dynamo 4.9).
//!
//! Writes do not come here: a stand-in keeps a hint for whoever refuses them. Sends nothing.
//!
//! Invariant: an heir that knows nothing counts only for an owner that has said itself that it gave everything away.

use super::Panel;
use crate::coordinator::quorum::Verdict;
use crate::coordinator::seat::{Errand, Seat, Standing, State, asked, errand};
use crate::names::NodeId;

impl Panel {
    /// A node says that it keeps the key no more; `knows` is whether it holds anything of it all the same. Its heirs are
    /// asked first.
    pub fn on_released(
        &mut self,
        from: &NodeId,
        standing: Standing,
        knows: bool,
    ) -> (Verdict, Option<Errand>) {
        let is_from = |state: State, node: &NodeId| state == State::Silent && node == from;
        let place = (self.seats.iter()).position(|seat| {
            let mut asked = seat.asked.iter();
            asked.any(|asked| is_from(asked.state, &asked.node))
        });
        let Some(place) = place else {
            return (self.verdict, None);
        };
        let seat = &mut self.seats[place];
        for asked in seat.asked.iter_mut().filter(|asked| asked.node == *from) {
            asked.state = match knows {
                true => State::Former,
                false => State::Failed,
            };
        }
        seat.is_given_away = true;
        if seat.home == *from {
            seat.is_inherited = standing == Standing::GaveAway;
        }
        let errand = match self.verdict {
            Verdict::Pending => self.call_heir(place),
            _ => None,
        };
        (self.decide(), errand)
    }

    /// Asks the first heir of a seat that has none in it yet, or else whoever is next in the list. An heir that stands in
    /// elsewhere comes over, and its place there is filled.
    pub(super) fn call_heir(&mut self, place: usize) -> Option<Errand> {
        let seat = &self.seats[place];
        let mut heirs = seat.heirs.iter().filter(|_| seat.is_inherited);
        let heir = heirs.find(|heir| !self.is_primary(heir) && !self.has_failed(heir));
        let Some(heir) = heir.cloned() else {
            return self.fill_open(place);
        };
        let holds = |seat: &Seat| seat.asked.iter().any(|asked| asked.node == heir);
        let Some(there) = self.seats.iter().position(holds) else {
            self.bench.retain(|node| *node != heir);
            let seat = &mut self.seats[place];
            seat.asked.push(asked(heir.clone(), false));
            return Some(errand(&seat.home, &heir));
        };
        let (mut moved, stay): (Vec<_>, Vec<_>) = self.seats[there]
            .asked
            .drain(..)
            .partition(|asked| asked.node == heir);
        self.seats[there].asked = stay;
        for asked in &mut moved {
            if asked.state == State::Empty {
                asked.state = State::Answered;
            }
        }
        self.seats[place].asked.extend(moved);
        match there == place {
            true => None,
            false => self.fill_open(there),
        }
    }

    /// Somebody more for a seat in which nobody has answered or may.
    fn fill_open(&mut self, place: usize) -> Option<Errand> {
        let seat = &self.seats[place];
        match seat.has(State::Answered) || seat.has(State::Silent) {
            true => None,
            false => self.fill(place),
        }
    }

    fn has_failed(&self, node: &NodeId) -> bool {
        let asked = self.seats.iter().flat_map(|seat| &seat.asked);
        let mut of_node = asked.filter(|asked| asked.node == *node);
        of_node.any(|asked| asked.state == State::Failed)
    }

    /// Whether somebody has given the key away and nobody who has it from there has answered: then what others do not know
    /// tells nothing.
    pub(super) fn is_lost(&self) -> bool {
        let answered = |node: &NodeId| {
            let asked = self.seats.iter().flat_map(|seat| &seat.asked);
            let mut of_node = asked.filter(|asked| asked.node == *node);
            of_node.any(|asked| asked.state == State::Answered)
        };
        let is_found = |seat: &Seat| {
            let mut heirs = seat.heirs.iter().filter(|_| seat.is_inherited);
            seat.has(State::Answered) || heirs.any(answered)
        };
        let mut given_away = self.seats.iter().filter(|seat| seat.is_given_away);
        given_away.any(|seat| !is_found(seat))
    }
}

impl Seat {
    /// Whether a node is known to hold all that the home had.
    pub(in crate::coordinator) fn is_heir(&self, node: &NodeId) -> bool {
        self.is_inherited && self.heirs.contains(node)
    }
}
