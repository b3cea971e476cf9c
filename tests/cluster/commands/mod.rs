//! The command line.

pub mod as_root;
pub mod benchmarks;
pub mod command_line;
pub mod data_commands;
pub mod explaining;
pub mod help;
pub mod inbox;
pub mod printing;
pub mod top;
