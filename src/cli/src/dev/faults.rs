//! `rejoin dev --faults`: cuts and heals the links between the nodes, as lines on standard input ask.
//!
//! Invariant: each line gets one answer on standard output, after it has taken effect. A refused line changes nothing.

use crate::input;
use crate::lines::record::{InputRecord, VALUE_RECORD_BYTES_MAX};
use crate::lines::source::InputText;
use crate::output::Format;
use rejoin_system::supervisor;
use rejoin_testkit::local::LocalCluster;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::path::Path;
use tokio::sync::mpsc;

/// The lines of standard input, which are read in the background.
pub fn read_commands() -> anyhow::Result<mpsc::Receiver<InputRecord>> {
    let (name, source) = input::open(Path::new("-"))?;
    let (sender, commands) = mpsc::channel(1);
    supervisor::blocking("the reader of faults", move || {
        let read = || -> std::io::Result<()> {
            let mut text = InputText::open(source, None)?;
            while let Some((line, _)) = text.peek_line(VALUE_RECORD_BYTES_MAX)? {
                text.skip_line()?;
                if sender.blocking_send(line).is_err() {
                    break;
                }
            }
            Ok(())
        };
        if let Err(error) = read() {
            errln!("reading {name}: {error}; no more faults can be injected");
        }
    });
    Ok(commands)
}

/// Runs one command, and prints its answer.
pub fn execute(command: InputRecord, cluster: &LocalCluster, format: Format) {
    let outcome = command.text.and_then(|text| apply(&text, cluster));
    format.print(&outcome.map_or_else(FaultAnswer::Error, FaultAnswer::Done));
}

fn apply(command: &str, cluster: &LocalCluster) -> Result<String, String> {
    let names: Vec<&str> = cluster.names().collect();
    let words: Vec<&str> = command.split_whitespace().take(3).collect();
    match words[..] {
        ["isolate", node] => {
            let Some(index) = names.iter().position(|name| *name == node) else {
                return Err(format!("no such node; the nodes are {}", names.join(", ")));
            };
            cluster.isolate(index);
            Ok(format!("{node} is cut off from the other nodes"))
        }
        ["heal"] => {
            (0..names.len()).for_each(|index| cluster.rejoin(index));
            Ok("all links work again".to_owned())
        }
        _ => Err("unknown command; use `isolate NODE` or `heal`".to_owned()),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum FaultAnswer {
    Done(String),
    Error(String),
}

impl Display for FaultAnswer {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(message) => write!(f, "{message}"),
            Self::Error(message) => write!(f, "error: {message}"),
        }
    }
}
