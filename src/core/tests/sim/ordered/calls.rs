//! The conditional appends to one list, as `tests/linearizable` reads them. All attempts with one request id are one call.

use rejoin_core::coordinator::request::{PutError, PutRequest};
use rejoin_sim::service::is_unknown;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};

#[derive(Default)]
pub struct Calls {
    /// Orders the beginnings and the ends.
    events: i64,
    by_number: BTreeMap<u8, Call>,
}

struct Call {
    list: Vec<u8>,
    began: i64,
    may_be_stored: bool,
    /// When its condition was first reported to hold or not, and which.
    verdict: Option<(i64, bool)>,
}

impl Calls {
    pub fn begin(&mut self, number: u8, request: &PutRequest) {
        self.events += 1;
        let call = Call {
            list: request.version.bytes().expect("a value").to_vec(),
            began: self.events,
            may_be_stored: false,
            verdict: None,
        };
        self.by_number.insert(number, call);
    }

    pub fn on_outcome(&mut self, number: u8, outcome: &Result<(), PutError>) {
        self.events += 1;
        let call = self.by_number.get_mut(&number).expect("it has begun");
        match outcome {
            Ok(()) | Err(PutError::Condition(_)) => {
                call.verdict.get_or_insert((self.events, outcome.is_ok()));
            }
            Err(error) => call.may_be_stored |= is_unknown(error),
        }
    }

    /// A call with an unknown outcome stays open, and one that has stored nothing is left out.
    pub fn judge(&self, checker: &str) -> Result<(), String> {
        let mut process = Command::new(checker)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the checker starts");
        let mut input = process.stdin.take().expect("it is piped");
        for (number, call) in &self.by_number {
            let before = &call.list[..call.list.len() - 1];
            let line = json!({
                "client": number,
                "called_ns": call.began,
                "returned_ns": call.verdict.map_or(self.events + 1, |(at, _)| at),
                "expected": (!before.is_empty()).then(|| format!("{before:?}")),
                "written": format!("{:?}", call.list),
                "succeeded": call.verdict.map(|(_, holds)| holds),
            });
            if call.verdict.is_some() || call.may_be_stored {
                writeln!(input, "{line}").expect("the checker reads");
            }
        }
        drop(input);
        let output = process.wait_with_output().expect("the checker ends");
        match String::from_utf8_lossy(&output.stdout).trim() {
            "linearizable" => Ok(()),
            other => Err(other.to_owned()),
        }
    }
}
