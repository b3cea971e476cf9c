//! The storage engines on real files. Power failures and failing system calls are in `tests/power_loss`.

mod compression;
mod conformance;
mod corruption;
mod redb;
mod refusals;
mod sled;
