//! The full-screen terminal of `rejoin top`: draws an overview, and reads keys and signals.
//!
//! A narrow screen loses columns from the right, a low one the last rows of each table. All text comes from `Table`,
//! which escapes it.
//!
//! Invariant: the terminal is restored after `q`, an error, a panic, SIGINT, SIGTERM, SIGHUP and SIGQUIT.

use super::overview::{DOWN, LATE, Overview};
use crate::streams;
use crate::table::{GAP, Table};
use anyhow::Context as _;
use futures_util::future::select_all;
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Style, Stylize as _};
use ratatui::text::Line;
use ratatui::widgets::{self, Row};
use ratatui::{DefaultTerminal, Frame};
use rejoin_system::units::format_duration;
use std::io::{IsTerminal as _, stdin};
use std::mem::ManuallyDrop;
use std::os::fd::AsFd as _;
use std::time::Duration;
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// In raw mode it is a key, not a signal.
const CTRL_C: u8 = 0x03;
/// Fits every rate and time, so that columns do not move when numbers change.
const COLUMN_WIDTH_MIN: usize = 6;
/// A column that is cut has at least this width. No number is wider.
const CUT_COLUMN_WIDTH_MIN: usize = 14;
/// The empty line and the headings above the rows of a table.
const TABLE_HEAD_LINES: usize = 2;

/// What the user has done.
pub enum ScreenInput {
    Quit,
    Redraw,
}

/// The terminal, in raw mode and on its alternate screen until this is dropped.
pub struct Screen {
    /// Its own `drop` panics if the terminal is gone.
    terminal: ManuallyDrop<DefaultTerminal>,
    /// Read directly, because crossterm's reader loops forever on a terminal that is gone.
    keyboard: File,
    resizes: Signal,
    exits: Vec<Signal>,
}

impl Screen {
    /// Whether there is a keyboard and a screen.
    pub fn is_available() -> bool {
        stdin().is_terminal() && streams::is_terminal()
    }

    pub fn open() -> anyhow::Result<Self> {
        use SignalKind as Kind;
        let exits = [
            Kind::interrupt(),
            Kind::terminate(),
            Kind::hangup(),
            Kind::quit(),
        ];
        let exits = exits.into_iter().map(signal).collect::<Result<_, _>>()?;
        let resizes = signal(Kind::window_change())?;
        let keyboard = File::from_std(stdin().as_fd().try_clone_to_owned()?.into());
        // This also installs a panic hook that restores the terminal.
        let terminal = ratatui::try_init().inspect_err(|_| drop(ratatui::try_restore()));
        let terminal = terminal.context("the terminal has no full screen; use --once")?;
        Ok(Self {
            terminal: ManuallyDrop::new(terminal),
            keyboard,
            resizes,
            exits,
        })
    }

    pub fn draw(&mut self, overview: &Overview, interval: Duration) -> anyhow::Result<()> {
        let drawn = self.terminal.draw(|frame| draw(frame, overview, interval));
        drawn.map(drop).context("writing to the terminal")
    }

    /// Waits for a key, a signal or a new size of the window. Cancel-safe.
    pub async fn input(&mut self) -> ScreenInput {
        let exits = self.exits.iter_mut().map(|exit| Box::pin(exit.recv()));
        tokio::select! {
            _ = select_all(exits) => ScreenInput::Quit,
            _ = self.resizes.recv() => ScreenInput::Redraw,
            key = self.keyboard.read_u8() => match key {
                Ok(b'q' | CTRL_C) | Err(_) => ScreenInput::Quit,
                Ok(_) => ScreenInput::Redraw,
            },
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // A terminal that is gone needs no restoring.
        let _ = self.terminal.show_cursor();
        let _ = ratatui::try_restore();
    }
}

fn draw(frame: &mut Frame<'_>, overview: &Overview, interval: Duration) {
    let parts = [
        Constraint::Length(1),
        Constraint::Fill(1),
        Constraint::Length(1),
    ];
    let [head, body, foot] = Layout::vertical(parts).areas(frame.area());
    let tables = overview.tables();
    let shown = rows_that_fit(&tables, body.height.into());
    let heights = shown.iter().map(|rows| (TABLE_HEAD_LINES + rows) as u16);
    let areas = Layout::vertical(heights.map(Constraint::Length)).split(body);
    for (table, area) in tables.iter().zip(areas.iter()) {
        frame.render_widget(widget(table, area.width.into()), *area);
    }
    let mut help = format!("q quits; every {}", format_duration(interval));
    let rows: usize = tables.iter().map(|table| table.rows().len()).sum();
    if let hidden @ 1.. = rows - shown.iter().sum::<usize>() {
        help += &format!("; --once shows all rows, {hidden} more");
    }
    frame.render_widget(Line::from(overview.summary()).bold(), head);
    frame.render_widget(Line::from(help).dim(), foot);
}

/// The number of rows that each table shows. The tables take lines in turns.
fn rows_that_fit(tables: &[Table], height: usize) -> Vec<usize> {
    let rows = tables.iter().enumerate();
    let rows = rows.flat_map(|(index, table)| (0..table.rows().len()).map(move |row| (row, index)));
    let mut rows: Vec<(usize, usize)> = rows.collect();
    rows.sort_unstable();
    let lines = height.saturating_sub(TABLE_HEAD_LINES * tables.len());
    let mut shown = vec![0; tables.len()];
    for (_, index) in rows.into_iter().take(lines) {
        shown[index] += 1;
    }
    shown
}

fn widget(table: &Table, width: usize) -> widgets::Table<'_> {
    let rows = table.rows().iter().map(|cells| {
        let style = match cells.get(1).map(String::as_str) {
            Some(DOWN) => Style::new().red(),
            Some(LATE) => Style::new().yellow(),
            _ => Style::new(),
        };
        Row::new(cells.iter().map(String::as_str)).style(style)
    });
    let headings = Row::new(table.headings().iter().copied());
    widgets::Table::new(rows, columns_that_fit(table, width))
        .header(headings.reversed().top_margin(1))
        .column_spacing(GAP.len() as u16)
}

fn columns_that_fit(table: &Table, mut width_left: usize) -> Vec<Constraint> {
    let mut columns = Vec::new();
    for needed in table.widths() {
        let wanted = if columns.is_empty() {
            needed
        } else {
            needed.max(COLUMN_WIDTH_MIN)
        };
        if wanted > width_left && width_left < CUT_COLUMN_WIDTH_MIN {
            break;
        }
        columns.push(Constraint::Length(wanted.min(width_left) as u16));
        width_left = width_left.saturating_sub(wanted + GAP.len());
    }
    columns
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plugin_names::PluginNames;
    use crate::top::activity::{NodeActivity, tests::sample};
    use crate::top::monitor::{ObservedCluster, ObservedNode};
    use ratatui::{Terminal, backend::TestBackend};
    use rejoin_wire::proto::v1 as proto;

    /// What a node has counted in two seconds.
    const COUNTED: &str = "rejoin_uptime_seconds 7500
        rejoin_disk_free_bytes 1073741824
        rejoin_disk_size_bytes 4294967296
        rejoin_hints_pending 12
        rejoin_transfers_pending 0
        rejoin_siblings_max 3
        rejoin_bucket_conflicts_open bucket=carts 7
        rejoin_request_duration_seconds_count bucket=carts operation=get outcome=ok 2400
        rejoin_request_duration_seconds_count bucket=carts operation=put outcome=refused 96
        rejoin_request_duration_seconds_count bucket=carts operation=put outcome=deadline 4
        rejoin_request_duration_seconds_bucket bucket=carts operation=get le=0.002 2500
        rejoin_request_duration_seconds_bucket bucket=carts operation=get le=+Inf 2500
        rejoin_guest_questions_total bucket=carts plugin=ab0c role=resolver outcome=merged 38
        rejoin_guest_questions_total bucket=carts plugin=ab0c role=resolver outcome=R001 2
        rejoin_guest_run_fuel_sum bucket=carts plugin=ab0c role=resolver 700000";

    fn cluster() -> ObservedCluster {
        let start = NodeActivity::new(sample(0, ""), None);
        let counted = || Ok(NodeActivity::new(sample(2000, COUNTED), Some(&start)));
        let node = |name: &str, answer, intervals_waited| {
            let answer = Some(answer);
            (
                name.to_owned(),
                ObservedNode {
                    answer,
                    intervals_waited,
                    ..ObservedNode::default()
                },
            )
        };
        let bucket = |name: &str| proto::Bucket {
            bucket: name.to_owned(),
            properties: Some(proto::Properties {
                n: Some(3),
                ..Default::default()
            }),
            ..Default::default()
        };
        let plugin = Some(proto::Plugin {
            digest: "ab0c".to_owned(),
            name: "cart".to_owned(),
            version: "1.1.0".to_owned(),
            ..Default::default()
        });
        let refused = Err("refused\x1b[2J".to_owned());
        ObservedCluster {
            nodes: [
                node("n1", counted(), 1),
                node("n2", counted(), 2),
                node("n3", refused, 0),
            ]
            .into(),
            buckets: vec![bucket("archive"), bucket("carts")],
            names: PluginNames::new(&[proto::PluginStatus {
                plugin,
                ..Default::default()
            }]),
        }
    }

    fn drawn(width: u16, height: u16) -> Vec<String> {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        let (overview, interval) = (Overview::new(&cluster()), Duration::from_secs(2));
        terminal
            .draw(|frame| draw(frame, &overview, interval))
            .unwrap();
        let lines = terminal
            .backend()
            .buffer()
            .content
            .chunks(width.max(1).into());
        let lines = lines.map(|cells| cells.iter().map(|cell| cell.symbol()).collect::<String>());
        lines.map(|line| line.trim_end().to_owned()).collect()
    }

    #[test]
    fn a_wide_screen_shows_all_nodes_buckets_and_plugins() {
        let expected = [
            "1 of 3 nodes up, 2.5k requests/s, p99 2 ms",
            "",
            "NODE  STATE   REQ/S   ERR/S   P50     P99     DISK    HINTS   TRANSFERS  FREE     MAX SIBLINGS  UPTIME     ERROR",
            "n1    up      1.3k    2       1 ms    2 ms    75 %    12      0          1.0 GiB  3             2 h 5 min",
            "n2    late    1.3k    2       1 ms    2 ms    75 %    12      0          1.0 GiB  3             2 h 5 min",
            r"n3    down    -       -       -       -       -       -       -          -        -             -          refused\x1b[2J",
            "",
            "BUCKET   GET/S   WRITE/S  ERR/S   CONFLICTS  MERGE/S  P50     P99",
            "carts    2.4k    100      4       7          40       1 ms    2 ms",
            "archive  0       0        0       0          0        -       -",
            "",
            "PLUGIN      CALL/S  FAIL/S  TRAPS   FUEL/S  P99     BREAKER",
            "cart@1.1.0  40      2       4       700k    -       closed",
            "",
            "q quits; every 2s",
        ];
        assert_eq!(drawn(160, 15), expected);
    }

    #[test]
    fn a_small_screen_drops_whole_columns_and_idle_rows() {
        let expected = [
            "1 of 3 nodes up, 2.5k requests/s, p99 2 ms",
            "",
            "NODE  STATE   REQ/S   ERR/S   P50     P99",
            "n1    up      1.3k    2       1 ms    2 ms",
            "n2    late    1.3k    2       1 ms    2 ms",
            "",
            "BUCKET   GET/S   WRITE/S  ERR/S   CONFLICTS",
            "carts    2.4k    100      4       7",
            "",
            "PLUGIN      CALL/S  FAIL/S  TRAPS   FUEL/S",
            "cart@1.1.0  40      2       4       700k",
            "q quits; every 2s; --once shows all rows, 2 more",
        ];
        assert_eq!(drawn(48, 12), expected);
    }

    #[test]
    fn no_screen_is_too_small() {
        for (width, height) in [(0, 0), (1, 1), (3, 40), (200, 2), (20, 5)] {
            assert_eq!(drawn(width, height).len(), usize::from(height));
        }
    }
}
