//! Leases on the conflicts of the inbox, held in the memory of one primary of each key.
//!
//! Advice among workers: no put looks at them, and a restart forgets them.
//!
//! Invariant: on this node a conflict has at most one owner, and every lease ends.

use rejoin_core::limits::resolving::{CLAIM_MS_MAX, CLAIM_OWNER_BYTES_MAX, CLAIMS_MAX};
use rejoin_wire::proto::peer::{ClaimRequest, ClaimResponse};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The leases that one node holds.
#[derive(Default)]
pub struct Claims {
    /// The owner of each conflict, and when its lease ends. Nothing is awaited while it is held.
    leases: Mutex<BTreeMap<u64, (String, Instant)>>,
}

impl Claims {
    /// Sets the lease unless another owner has it or the table is full. Returns who has it then.
    pub fn apply(&self, request: ClaimRequest, now: Instant) -> ClaimResponse {
        let ClaimRequest {
            conflict,
            owner,
            lease_ms,
        } = request;
        let mut leases = self.leases.lock().unwrap_or_else(PoisonError::into_inner);
        if (1..=CLAIM_OWNER_BYTES_MAX).contains(&owner.len()) {
            leases.retain(|_, (_, end)| *end > now);
            if leases
                .get(&conflict)
                .map_or(leases.len() < CLAIMS_MAX, |(holder, _)| *holder == owner)
            {
                leases.insert(
                    conflict,
                    (
                        owner,
                        now + Duration::from_millis(lease_ms.min(CLAIM_MS_MAX)),
                    ),
                );
            }
        }
        match leases.get(&conflict) {
            Some((owner, end)) if *end > now => ClaimResponse {
                owner: owner.clone(),
                left_ms: (*end - now).as_millis() as u64,
            },
            _ => ClaimResponse::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_that_ends_frees_its_conflict_and_its_place() {
        let (claims, start) = (Claims::default(), Instant::now());
        let claim = |conflict, owner: &str, ms| {
            let request = ClaimRequest {
                conflict,
                owner: owner.to_owned(),
                lease_ms: 10,
            };
            claims
                .apply(request, start + Duration::from_millis(ms))
                .owner
        };
        assert!((0..CLAIMS_MAX as u64).all(|conflict| claim(conflict, "anna", 0) == "anna"));
        assert_eq!(
            [claim(0, "bert", 9), claim(u64::MAX, "bert", 9)],
            ["anna", ""]
        );
        assert_eq!(
            [claim(0, "bert", 10), claim(u64::MAX, "bert", 10)],
            ["bert", "bert"]
        );
    }
}
