//! Checks with Porcupine that a history of conditional writes to one key is linearizable.
//!
//! Reads JSON lines from standard input, and prints `linearizable` or `not linearizable`.

use anyhow::{Context, bail};
use porcupine_rs::{CheckResult, Model, Operation};
use serde::Deserialize;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

/// One conditional write. Every value is written once, so it stands for its context. `None` is an absent key.
#[derive(Debug, Clone, Deserialize)]
struct Write {
    client: u32,
    called_ns: i64,
    returned_ns: i64,
    expected: Option<String>,
    written: Option<String>,
    /// None: its outcome is unknown, and it returns after all others.
    succeeded: Option<bool>,
}

/// A register with compare-and-swap.
#[derive(Clone)]
struct Register;

impl Model for Register {
    type State = Option<String>;
    type Op = Write;
    type Metadata = ();

    fn init() -> Self::State {
        None
    }

    fn step(state: &Self::State, write: &Write) -> (bool, Self::State) {
        if *state == write.expected {
            (write.succeeded != Some(false), write.written.clone())
        } else {
            (write.succeeded != Some(true), state.clone())
        }
    }
}

fn main() -> anyhow::Result<()> {
    let mut history = Vec::<Operation<Register>>::new();
    for line in std::io::stdin().lines() {
        let line = line?;
        let write: Write = serde_json::from_str(&line).with_context(|| line.clone())?;
        history.push(Operation {
            client_id: Some(write.client),
            call_time: write.called_ns,
            return_time: write.returned_ns,
            op: write,
            metadata: None,
        });
    }
    match porcupine_rs::check_operations_timeout(&history, TIMEOUT) {
        CheckResult::Ok => println!("linearizable"),
        CheckResult::Illegal => println!("not linearizable"),
        CheckResult::Unknown => bail!("no verdict after {TIMEOUT:?}"),
    }
    Ok(())
}
