//! The names that settings had in earlier releases, as keys of the file and as variables.
//!
//! Invariant: an old name has the precedence of its source, and is never silently ignored.

use super::error::ConfigError;
use config::{Map, Value};

/// A duration that was a number of milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Renamed {
    pub former: &'static str,
    pub field: &'static str,
}

pub const RENAMED: [Renamed; 10] = [
    Renamed::new("anti_entropy_interval_ms", "anti_entropy_interval"),
    Renamed::new("clock_offset_ms", "clock_offset"),
    Renamed::new("converge_quiet_ms", "converge_quiet"),
    Renamed::new("foreground_p99_ms", "foreground_p99"),
    Renamed::new("hint_retry_ms", "hint_retry"),
    Renamed::new("probe_ms", "probe"),
    Renamed::new("reap_interval_ms", "reap_interval"),
    Renamed::new("stand_in_after_ms", "fallback_after"),
    Renamed::new("suspect_ms", "suspect"),
    Renamed::new("tombstone_horizon_ms", "tombstone_horizon"),
];

impl Renamed {
    const fn new(former: &'static str, field: &'static str) -> Self {
        Self { former, field }
    }
}

/// A number of milliseconds as a duration. `name` is the key or variable that gave it.
pub fn with_unit(name: &str, value: Value) -> Result<String, ConfigError> {
    let found = value.to_string();
    match value.into_int() {
        Ok(ms) => Ok(format!("{ms}ms")),
        Err(_) => Err(ConfigError::NoMilliseconds {
            name: name.to_owned(),
            found,
        }),
    }
}

/// Gives the keys of a file their current names, with a warning for each.
pub fn rename_keys(
    file: &mut Map<String, Value>,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    for Renamed { former, field } in RENAMED {
        let Some(value) = file.remove(former) else {
            continue;
        };
        if file.contains_key(field) {
            return Err(ConfigError::BothNames { former, field });
        }
        let duration = with_unit(former, value)?;
        warnings.push(format!(
            "`{former}` is deprecated; write `{field} = \"{duration}\"`"
        ));
        file.insert(field.to_owned(), duration.into());
    }
    Ok(())
}
