//! What each user may ask of a node: a rate, and a number of open requests.
//!
//! Invariant: only users with open requests or a debt take memory for long.

use super::limits::{BURST, REQUEST_BYTES, UNANSWERED_REQUEST_BYTES, USER_REQUESTS_MAX};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

const SWEEP_FROM: usize = 1024;

#[derive(Debug, Default)]
pub struct UserAllowances(Mutex<UserAccounts>);

#[derive(Debug, Default)]
struct UserAccounts {
    by_name: HashMap<Arc<str>, UserAccount>,
    after_sweep: usize,
}

#[derive(Debug)]
struct UserAccount {
    /// When its requests so far would have been spread out at the user's rate.
    paid_at: Instant,
    working: u32,
    waiting: u32,
}

/// The limit that a user has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UserExcess {
    #[error(
        "this user has sent or received more than `requests_per_second` allows; retry after a pause"
    )]
    Rate,
    #[error(
        "this user already has {USER_REQUESTS_MAX} such requests open at this node; retry when one has ended"
    )]
    Open,
}

/// One open request of a user.
#[derive(Debug)]
pub struct UserTurn {
    allowances: Arc<UserAllowances>,
    name: Arc<str>,
    request_cost: Duration,
    is_answered: AtomicBool,
    is_waiting: AtomicBool,
}

impl UserAllowances {
    pub fn begin(self: &Arc<Self>, name: &Arc<str>, rate: u32) -> Result<UserTurn, UserExcess> {
        let request_cost = Duration::from_secs(1) / rate;
        self.with(name, |account, now| {
            if account.paid_at >= now + BURST {
                return Err(UserExcess::Rate);
            }
            if account.working >= USER_REQUESTS_MAX {
                return Err(UserExcess::Open);
            }
            account.working += 1;
            account.paid_at += request_cost;
            Ok(())
        })?;
        Ok(UserTurn {
            allowances: Arc::clone(self),
            name: Arc::clone(name),
            request_cost,
            is_answered: false.into(),
            is_waiting: false.into(),
        })
    }

    fn with<T>(&self, name: &Arc<str>, change: impl FnOnce(&mut UserAccount, Instant) -> T) -> T {
        let now = Instant::now();
        let mut accounts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if accounts.by_name.len() >= SWEEP_FROM.max(2 * accounts.after_sweep) {
            (accounts.by_name).retain(|_, it| it.paid_at > now || it.working + it.waiting > 0);
            accounts.after_sweep = accounts.by_name.len();
        }
        let account = (accounts.by_name.entry(Arc::clone(name))).or_insert(UserAccount {
            paid_at: now,
            working: 0,
            waiting: 0,
        });
        account.paid_at = account.paid_at.max(now);
        change(account, now)
    }
}

impl UserTurn {
    /// All that the request has cost has been charged.
    pub fn on_answer(&self) {
        self.is_answered.store(true, Relaxed);
    }

    pub fn charge(&self, bytes: usize) {
        let cost = (self.request_cost).mul_f64(bytes as f64 / REQUEST_BYTES as f64);
        (self.allowances).with(&self.name, |account, _| account.paid_at += cost);
    }

    /// Counts the request among the waiting ones from now on.
    pub fn begin_wait(&self) -> Result<(), UserExcess> {
        if self.is_waiting.load(Relaxed) {
            return Ok(());
        }
        self.allowances.with(&self.name, |account, _| {
            if account.waiting >= USER_REQUESTS_MAX {
                return Err(UserExcess::Open);
            }
            self.is_waiting.store(true, Relaxed);
            account.working -= 1;
            account.waiting += 1;
            Ok(())
        })
    }
}

impl Drop for UserTurn {
    fn drop(&mut self) {
        if !self.is_answered.load(Relaxed) && !self.is_waiting.load(Relaxed) {
            self.charge(UNANSWERED_REQUEST_BYTES);
        }
        self.allowances.with(&self.name, |account, _| {
            if self.is_waiting.load(Relaxed) {
                account.waiting -= 1;
            } else {
                account.working -= 1;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abandoned_requests_leave_a_debt_but_ended_waits_do_not() {
        let is_refused_after = |end: fn(&UserTurn)| {
            let allowances = Arc::<UserAllowances>::default();
            end(&allowances.begin(&"ann".into(), 1).unwrap());
            assert!(allowances.begin(&"bob".into(), 1).is_ok());
            allowances.begin(&"ann".into(), 1).is_err()
        };
        assert!(is_refused_after(|_| {}));
        assert!(!is_refused_after(UserTurn::on_answer));
        assert!(!is_refused_after(|it| it.begin_wait().unwrap()));
    }

    #[test]
    fn open_requests_are_bounded_and_idle_users_are_forgotten() {
        let allowances = Arc::<UserAllowances>::default();
        let begin = |name: &str| allowances.begin(&name.into(), u32::MAX);
        let mut open = Vec::from_iter((0..USER_REQUESTS_MAX).map(|_| begin("ann").unwrap()));
        for user in 0..10 * SWEEP_FROM {
            drop(begin(&user.to_string()));
        }
        assert!(allowances.0.lock().unwrap().by_name.len() <= SWEEP_FROM);
        assert_eq!(begin("ann").err(), Some(UserExcess::Open));
        open.pop();
        assert!(begin("ann").is_ok());
    }
}
