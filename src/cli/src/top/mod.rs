//! `rejoin top`: what the nodes, buckets and plugins of a cluster do now.
//!
//! `monitor` asks the nodes, `activity` turns two samples into rates, `overview` sums them up, and `screen` draws that.
//!
//! Invariant: the loop of the screen never waits for a node.

mod activity;
mod monitor;
mod overview;
mod screen;
mod zones;

use crate::arguments::Server;
use crate::arguments::top::TopArgs;
use crate::output::Format;
use crate::progress::ProgressLine;
use monitor::Monitor;
use overview::Overview;
use screen::{Screen, ScreenInput};
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};

pub async fn run(arguments: TopArgs, server: &Server) -> anyhow::Result<()> {
    let period = Duration::from_millis(arguments.interval_ms);
    let monitor = Monitor::connect(server).await?;
    let format = server.format();
    if !arguments.once && format == Format::Text && Screen::is_available() {
        return follow(monitor, period).await;
    }
    let overview = ProgressLine::new(format).during("measuring", measure(monitor, period));
    format.print(&overview.await);
    Ok(())
}

async fn measure(mut monitor: Monitor<'_>, period: Duration) -> Overview {
    monitor.sample().await;
    sleep(period).await;
    monitor.sample().await;
    Overview::new(monitor.cluster())
}

async fn follow(mut monitor: Monitor<'_>, period: Duration) -> anyhow::Result<()> {
    let mut screen = Screen::open()?;
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        screen.draw(&Overview::new(monitor.cluster()), period)?;
        tokio::select! {
            _ = ticks.tick() => monitor.ask(),
            Some(()) = monitor.receive() => {}
            input = screen.input() => match input {
                ScreenInput::Quit => return Ok(()),
                ScreenInput::Redraw => {}
            },
        }
    }
}
