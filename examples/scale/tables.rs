//! The measurements as Markdown tables.

use super::rings::{Measured, Strategy};
use std::fmt::Display;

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

fn table<T>(head: &str, of: impl IntoIterator<Item = T>, row: impl Fn(T) -> String) -> String {
    let columns = head.split('|').count() - 2;
    let rows: Vec<String> = of.into_iter().map(row).collect();
    format!("{head}\n|{}\n{}\n", "---|".repeat(columns), rows.join("\n"))
}

pub fn tables(rings: &[Measured]) -> String {
    let balance = table(
        "| nodes | strategy | ranges | max/mean | worst of all rings | nodes off by > 15 % | max/mean, keys | nodes off, keys |",
        rings,
        balance_row,
    );
    let moves = table(
        "| nodes | strategy | ideal | join, times ideal | worst | leave, times ideal | worst |",
        rings.iter().filter(|measured| has_moves(measured)),
        moves_row,
    );
    format!("Balance of the ring\n\n{balance}\nCopies that a join or a leave moves\n\n{moves}")
}
