//! The measurements as Markdown tables.

use super::layouts::T;
use super::rings::{Measured, Strategy};
use super::spreading::{Idle, Spread, State, Whole};
use super::town::Telling;
use std::fmt::Display;

/// A token of strategy 1: 128 bits of position, and two bytes that name its node.
const TOKEN_BYTES: usize = 18;

/// All that was measured.
pub struct Findings {
    pub rings: Vec<Measured>,
    pub states: Vec<State>,
    pub idles: Vec<Idle>,
    pub spreads: Vec<Spread>,
    pub wholes: Vec<Whole>,
}

fn name_of(telling: Telling) -> String {
    match telling {
        Telling::Push { loss: 0.0 } => "push, nothing lost".to_owned(),
        Telling::Push { loss } => format!("push, {:.0} % lost", loss * 100.0),
        Telling::RoundsAlone => "rounds alone".to_owned(),
    }
}

fn row(cells: &[&dyn Display]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| format!(" {cell} ")).collect();
    format!("|{}|", cells.join("|"))
}

fn ratio(value: f64) -> String {
    format!("{value:.2}")
}

fn percent(value: f64) -> String {
    format!("{:.1} %", value * 100.0)
}

/// Thousands apart, so that long numbers can be read.
fn spaced(value: u64) -> String {
    let digits = value.to_string();
    let mut spaced = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            spaced.push(' ');
        }
        spaced.push(digit);
    }
    spaced
}

fn balance_row(measured: &Measured) -> String {
    row(&[
        &measured.nodes,
        &measured.strategy.number(),
        &measured.ranges,
        &ratio(measured.mean.max_over_mean),
        &ratio(measured.worst),
        &percent(measured.mean.off_share),
        &ratio(measured.keys.max_over_mean),
        &percent(measured.keys.off_share),
    ])
}

/// Strategy 2 was a step on the way from 1 to 3 (6.2).
fn has_moves(measured: &Measured) -> bool {
    measured.strategy != Strategy::PartsAndTokens
}

fn moves_row(measured: &Measured) -> String {
    let ideal = 1.0 / f64::from(measured.nodes);
    row(&[
        &measured.nodes,
        &measured.strategy.number(),
        &percent(ideal),
        &ratio(measured.join.mean),
        &ratio(measured.join.worst),
        &ratio(measured.leave.mean),
        &ratio(measured.leave.worst),
    ])
}

fn spread_row(spread: &Spread) -> String {
    row(&[
        &spread.nodes,
        &name_of(spread.telling),
        &format!("{:.2}", spread.reached_ms as f64 / 1e3),
        &spread.reached_ms.div_ceil(1_000),
        &spaced(spread.sent.messages),
        &spaced(spread.sent.bytes / 1_000),
        &format!("{:.1}", spread.cpu_ms_per_node),
    ])
}

fn state_row(state: &State) -> String {
    let tokens = usize::from(state.nodes) * T * TOKEN_BYTES;
    row(&[
        &state.nodes,
        &state.partitions,
        &state.copies_moved,
        &state.movers,
        &spaced(state.catalog_bytes as u64),
        &spaced(state.change_bytes as u64),
        &spaced(state.members_bytes as u64),
        &spaced(tokens as u64),
        &format!("{:.0}", tokens as f64 / state.members_bytes as f64),
        &format!("{:.1}", state.assign_cpu_ms),
    ])
}

fn idle_row(idle: &Idle) -> String {
    let each = |bytes: u64| spaced(bytes / u64::from(idle.nodes));
    row(&[
        &idle.nodes,
        &spaced(idle.a_second.messages),
        &each(idle.a_second.bytes),
        &spaced(idle.missing_a_second.messages),
        &each(idle.missing_a_second.bytes),
    ])
}

fn whole_row(whole: &Whole) -> String {
    row(&[
        &whole.nodes,
        &whole.movers,
        &format!("{:.1}", whole.took_ms as f64 / 1e3),
        &spaced(whole.sent.messages),
        &spaced(whole.sent.bytes / 1_000),
    ])
}

fn table<T>(head: &str, of: impl IntoIterator<Item = T>, row: impl Fn(T) -> String) -> String {
    let columns = head.split('|').count() - 2;
    let rows: Vec<String> = of.into_iter().map(row).collect();
    format!("{head}\n|{}\n{}\n", "---|".repeat(columns), rows.join("\n"))
}

impl Findings {
    pub fn tables(&self) -> String {
        let balance = table(
            "| nodes | strategy | ranges | max/mean | worst of all rings | nodes off by > 15 % | max/mean, keys | nodes off, keys |",
            &self.rings,
            balance_row,
        );
        let moves = table(
            "| nodes | strategy | ideal | join, times ideal | worst | leave, times ideal | worst |",
            self.rings.iter().filter(|measured| has_moves(measured)),
            moves_row,
        );
        let spreads = table(
            "| nodes | how | reached all after, s | rounds begun | messages | kB | CPU per node, ms |",
            &self.spreads,
            spread_row,
        );
        let idles = table(
            "| nodes | messages a second, all | bytes a second, each | one node missing: messages a second, all | bytes a second, each |",
            &self.idles,
            idle_row,
        );
        let wholes = table(
            "| nodes | nodes with a duty | s | messages | kB |",
            &self.wholes,
            whole_row,
        );
        let states = table(
            "| nodes | partitions | copies moved by a join | nodes with a duty | catalog, bytes | row of a change, bytes | members alone, bytes | strategy 1: tokens, bytes | tokens/members | assignment, CPU ms |",
            &self.states,
            state_row,
        );
        [
            format!("Balance of the ring\n\n{balance}"),
            format!("Copies that a join or a leave moves\n\n{moves}"),
            format!("Spreading a change\n\n{spreads}"),
            format!("Idle gossip\n\n{idles}"),
            format!("A whole join\n\n{wholes}"),
            format!("State of the membership\n\n{states}"),
        ]
        .join("\n")
    }
}
