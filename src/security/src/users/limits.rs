//! The bounds of end users and their issuers.

use std::time::Duration;

pub const ISSUERS_MAX: usize = 16;
/// A token with a few hundred teams fits, and so do the other headers beside it.
pub const LOGIN_BYTES_MAX: usize = 8 * 1024;
/// How far the clocks of an issuer and a node may differ.
pub const LEEWAY_SECONDS: u64 = 5;
/// The text of the tokens whose signatures are remembered: those of about 5,000 users.
pub const VERIFIED_BYTES_MAX: usize = 4 * 1024 * 1024;

pub const KEY_SET_BYTES_MAX: usize = 256 * 1024;
/// A token that names no key is tried with each.
pub const KEYS_MAX: usize = 32;
pub const SECRET_BYTES_MIN: usize = 32;
pub const FETCH_INTERVAL: Duration = Duration::from_mins(10);
/// Anybody can name an unknown key, and so ask for a fetch.
pub const FETCH_PAUSE: Duration = Duration::from_secs(10);
pub const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

pub const REQUESTS_PER_SECOND_DEFAULT: u32 = 50;
/// So much of a user's rate can be spent at once.
pub const BURST: Duration = Duration::from_secs(10);
/// So many bytes count as one request.
pub const REQUEST_BYTES: usize = 16 * 1024;
/// What a request counts as if it is malformed, abandoned or cut short by its own deadline, so that its size is unknown.
pub const UNANSWERED_REQUEST_BYTES: usize = 1024 * 1024;
/// A user's requests that wait for changes at one node, and likewise all the others.
pub const USER_REQUESTS_MAX: u32 = 32;
