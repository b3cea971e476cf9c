//! The rows of `rejoin top` that show how far each zone is behind the others.

use super::activity::Selection;
use crate::readable::{amount, duration};
use crate::table::Table;

views! {
    pub struct ZoneRow from (series: &Selection<'_>, zone: &str) {
        zone: String = zone.to_owned(),
        /// The longest that any node has been holding writes for this zone.
        lag_seconds: f64 = series.max("rejoin_zone_lag_seconds").unwrap_or(0.0),
        hints: u64 = series.sum("rejoin_zone_hints_pending").unwrap_or(0.0) as u64,
    }
}

impl ZoneRow {
    /// One row for each zone that some node reports on.
    pub fn all(series: &Selection<'_>) -> Vec<Self> {
        let row = |zone| Self::new(&series.with("zone", |other| other == zone), zone);
        series.values("zone").into_iter().map(row).collect()
    }

    pub fn table(rows: &[Self]) -> Table {
        let cells = |row: &Self| {
            [
                row.zone.clone(),
                duration((row.lag_seconds * 1000.0) as u64),
                amount(row.hints as f64),
            ]
        };
        Table::new(["ZONE", "LAG", "HINTS"], rows.iter().map(cells))
    }
}
