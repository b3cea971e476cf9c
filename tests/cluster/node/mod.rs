//! One process: its settings, its supervision, and what it reports.

pub mod config_warnings;
pub mod logs;
pub mod metrics;
#[cfg(feature = "otlp")]
pub mod otlp;
pub mod probes;
pub mod processes;
pub mod replaced_binary;
pub mod settings;
pub mod supervising;
pub mod systemd;
