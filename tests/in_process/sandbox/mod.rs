//! The sandbox from outside: what is refused at the door, what calls come to, what compiling may cost.
//!
//! Uses only the public API, and real child processes of the `rejoin` binary.
//!
//! Invariant: no upload and no guest takes the process down or holds it up.

mod admissions;
mod authors;
mod calls;
mod compiling;
mod data_types;
mod determinism;
mod editing;
mod fitting;
mod generated;
mod inline;
mod isolation;
mod large_values;
mod laws;
mod operation_laws;
mod outcomes;
mod plugin_contract;
mod plugin_test;
mod plugins;
mod refusals;
mod running;
mod scripts;
mod shared_code;
mod shipped;
mod stored;
mod structured_faults;
mod stubbing;
mod updater;
