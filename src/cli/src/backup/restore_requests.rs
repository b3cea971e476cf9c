//! Sizes and repeats the requests of a restore.
//!
//! A node works on the records of one request side by side, and is idle between two requests. So requests grow while they are
//! answered quickly. Only one runs at a time, because a node serves few backups and restores.
//!
//! Invariant: a record is counted once, after its request has succeeded. Only a small request can fail a restore.

use bytes::Bytes;
use rejoin_core::limits::operations::RESTORE_RECORDS_MAX;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Status};

/// The records of a small request.
const RECORDS_MIN: usize = 512;
/// After a request that took less, one of twice its size is still far from its deadline.
const QUICK: Duration = Duration::from_secs(5);
const ATTEMPTS_MAX: u32 = 4;
const PAUSE: Duration = Duration::from_secs(1);

/// The series of requests that carries the records.
pub struct RestoreRequests {
    size: usize,
    restored: u64,
}

impl Default for RestoreRequests {
    fn default() -> Self {
        Self {
            size: RECORDS_MIN,
            restored: 0,
        }
    }
}

impl RestoreRequests {
    /// The records that the next request may have.
    pub fn size(&self) -> usize {
        self.size
    }

    /// The records that are on the disks of their owners.
    pub fn restored(&self) -> u64 {
        self.restored
    }

    /// Restores these records, in as many requests as it takes.
    pub async fn send(
        &mut self,
        mut records: &[Bytes],
        request: impl AsyncFn(&[Bytes]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        while !records.is_empty() {
            let (first, rest) = records.split_at(self.size.min(records.len()));
            let begun = Instant::now();
            if first.len() <= RECORDS_MIN {
                patiently(async || request(first).await).await?;
            } else if request(first).await.is_err() {
                self.size = RECORDS_MIN;
                continue;
            }
            let size = if begun.elapsed() < QUICK {
                self.size.max(2 * first.len())
            } else {
                first.len() / 2
            };
            self.size = size.clamp(RECORDS_MIN, RESTORE_RECORDS_MAX);
            self.restored += first.len() as u64;
            records = rest;
        }
        Ok(())
    }
}

/// Asks again if a node was away for a moment, or has just started and not heard from the others yet. Every step of a
/// restore may be repeated.
pub async fn patiently<T>(mut ask: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut failures = 1;
    loop {
        match ask().await {
            Err(error) if failures < ATTEMPTS_MAX && is_passing(&error) => {
                failures += 1;
                tokio::time::sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

fn is_passing(error: &anyhow::Error) -> bool {
    let code = error.downcast_ref::<Status>().map(Status::code);
    matches!(
        code,
        Some(
            Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Cancelled
        )
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    /// Sends records to a node that may refuse a request, given its number and its size. Returns the outcome and all sizes.
    async fn restore(
        count: usize,
        refusal: fn(usize, usize) -> Option<Code>,
    ) -> (bool, Vec<usize>) {
        let records = Vec::from_iter((0..count).map(|number| Bytes::from(number.to_string())));
        let sizes = RefCell::new(Vec::<usize>::new());
        let stored = RefCell::new(Vec::<Bytes>::new());
        let node = async |sent: &[Bytes]| -> anyhow::Result<()> {
            sizes.borrow_mut().push(sent.len());
            if let Some(code) = refusal(sizes.borrow().len(), sent.len()) {
                return Err(Status::new(code, "refused").into());
            }
            stored.borrow_mut().extend_from_slice(sent);
            Ok(())
        };
        let mut requests = RestoreRequests::default();
        let outcome = requests.send(&records, node).await;
        assert_eq!(stored.take(), records[..requests.restored() as usize]);
        (outcome.is_ok(), sizes.take())
    }

    #[tokio::test]
    async fn requests_grow_to_the_limit() {
        let sizes = vec![512, 1024, 2048, 4096, 8192, 8192, 1];
        assert_eq!(restore(24_065, |_, _| None).await, (true, sizes));
    }

    #[tokio::test]
    async fn requests_grow_again_after_a_temporary_failure() {
        let sent = restore(2048, |number, _| (number == 2).then_some(Code::Unavailable));
        assert_eq!(sent.await, (true, vec![512, 1024, 512, 1024]));
    }

    #[tokio::test]
    async fn failed_restore_counts_only_confirmed_records() {
        let sent = restore(2048, |number, _| (number > 1).then_some(Code::NotFound));
        assert_eq!(sent.await, (false, vec![512, 1024, 512]));
    }
}
