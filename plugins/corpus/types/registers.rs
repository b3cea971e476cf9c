//! Registers of one number. The plain one gives each write a stamp above the one that it saw.

use crate::table::Table;
use crate::{Applied, Request};
use author::{String, ToString, Vec, array_to_json, set_of};

pub fn apply(request: &Request) -> Applied {
    let ("set", value) = request.only_field()? else {
        return None;
    };
    let value = value.parse().ok()?;
    let mut delta = request.delta();
    match request.variant {
        "register-multi-value" | "register-averages" => {
            for row in request.state.additions() {
                delta.remove(row);
            }
            delta.put("added", "", request.actor, request.counter, value);
        }
        "register-by-clock" => {
            delta = Table::default();
            delta.put("value", "", "", request.now_ms, value);
        }
        "register-stamps-by-counter" => delta.put("value", "", "", request.counter, value),
        _ => delta.put(
            "value",
            "",
            "",
            request.state.get("value", "", "").0 + 1,
            value,
        ),
    }
    let is_blind = matches!(
        request.variant,
        "register-writes-blindly" | "register-by-clock"
    );
    Some((delta.write(), !is_blind))
}

pub fn view(variant: &str, state: &Table) -> String {
    let values = set_of(state.live().map(|row| row.value));
    match variant {
        "register-multi-value" => {
            let texts = Vec::from_iter(values.iter().map(i64::to_string));
            array_to_json(&Vec::from_iter(texts.iter().map(String::as_str)))
        }
        "register-averages" => {
            let sum = values.iter().copied().fold(0, i64::wrapping_add);
            (sum / values.len().max(1) as i64).to_string()
        }
        _ => state.get("value", "", "").1.to_string(),
    }
}
