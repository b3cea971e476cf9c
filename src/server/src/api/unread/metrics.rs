//! What is unread, who was turned away for it and what was closed, and what is on its way in, for the metrics.
//!
//! Invariant: no name of a caller is a label.

use crate::node::metrics::definitions::{
    ARRIVING_REQUESTS, Metric, UNREAD_ANSWERS, UNREAD_CLOSED, UNREAD_REFUSED,
};
use crate::node::metrics::label::Label;
use crate::node::metrics::page::Page;
use crate::node::unread::{Ledger, Listeners};
use rejoin_security::authority::Realm;

/// Of all listeners.
pub fn write_unread(unread: &Listeners, page: &mut Page) {
    let mut write = |metric: &'static Metric, count: fn(&Ledger) -> u64| {
        let listeners = [
            (Realm::Clients, &unread.clients),
            (Realm::Peers, &unread.peers),
        ];
        let samples = listeners.map(|(of, ledger)| ([Label::listener(of)], count(ledger)));
        page.samples(metric, samples);
    };
    write(&UNREAD_ANSWERS, |ledger| ledger.bytes() as u64);
    write(&ARRIVING_REQUESTS, |ledger| {
        ledger.requests().map_or(0, |requests| requests.bytes()) as u64
    });
    write(&UNREAD_REFUSED, Ledger::refused);
    write(&UNREAD_CLOSED, Ledger::closed);
}
