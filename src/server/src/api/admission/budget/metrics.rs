//! Metrics of the budgets: unread responses, refused requests, closed connections and incoming requests.
//!
//! Invariant: no name of a caller is a label.

use crate::connections::budget::{ListenerBudget, Listeners};
use crate::telemetry::metrics::definitions::{
    ARRIVING_REQUESTS, Metric, UNREAD_ANSWERS, UNREAD_CLOSED, UNREAD_REFUSED,
};
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::Page;
use rejoin_security::authority::Realm;

/// Writes the budget metrics of all listeners.
pub fn write_unread(unread: &Listeners, page: &mut Page) {
    let mut write = |metric: &'static Metric, count: fn(&ListenerBudget) -> u64| {
        let listeners = [
            (Realm::Clients, &unread.clients),
            (Realm::Peers, &unread.peers),
        ];
        let samples =
            listeners.map(|(of, listener_budget)| ([Label::listener(of)], count(listener_budget)));
        page.samples(metric, samples);
    };
    write(&UNREAD_ANSWERS, |listener_budget| {
        listener_budget.bytes() as u64
    });
    write(&ARRIVING_REQUESTS, |listener_budget| {
        listener_budget
            .requests()
            .map_or(0, |requests| requests.bytes()) as u64
    });
    write(&UNREAD_REFUSED, ListenerBudget::refused);
    write(&UNREAD_CLOSED, ListenerBudget::closed);
}
