//! Puts amounts that a binary float cannot hold where a sample has a decimal number.
//!
//! Invariant: a value without a decimal number gives no case.

use super::items::replaced;
use super::probe::Probe;
use crate::laws::search::syntax::tokens;

const INEXACT: [[&str; 3]; 5] = [
    // Their sum depends on the grouping.
    ["0.10", "0.20", "0.30"],
    // Scaled to a whole number and cut off, the last becomes the second, and that becomes the first.
    ["0.56", "0.57", "0.58"],
    ["1.13", "1.14", "1.15"],
    ["128.002", "128.003", "128.004"],
    // Halves, of which the first two are stored as slightly less.
    ["1.005", "2.675", "0.125"],
];
/// Numbers of one value that are varied, such as a price and a total.
const PLACES_MAX: usize = 2;

/// Copies of a value that differ in one decimal number.
pub fn probes(value: &[u8]) -> impl Iterator<Item = Probe> {
    let places = tokens(value).into_iter();
    let places = places.filter(|place| value[place.clone()].contains(&b'.'));
    places.take(PLACES_MAX).flat_map(move |place| {
        INEXACT.map(|group| Probe::from(group.map(|it| replaced(value, &place, it.as_bytes()))))
    })
}
