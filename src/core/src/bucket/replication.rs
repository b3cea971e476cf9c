//! Which replicas a bucket's N and zone settings choose, and whether a cluster or a request fits them.
//!
//! Invariant: a bucket without zone settings fits every cluster.

use super::zones::{QuorumScope, ZoneError, Zoning, check_write_zones, zone_sizes};
use super::{Properties, PropertiesError};
use crate::limits::N_MAX;
use crate::ring::member::Member;
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;

impl Properties {
    /// The replicas that receive writes: during a transition, those of the earlier settings too.
    pub fn replicas(&self) -> Replicas {
        match self.open_transition() {
            Some(open) => self.chosen_replicas().union(open.all()),
            None => self.chosen_replicas(),
        }
    }

    /// The replicas that have all of the bucket: during a transition, not those that it adds.
    pub fn settled_replicas(&self) -> Replicas {
        self.open_transition()
            .map_or(self.chosen_replicas(), |open| open.settled())
    }

    /// The fewest nodes that acknowledge a write with the bucket's settings, in a cluster with so many zones.
    pub fn least_acknowledging(&self, zones: usize) -> usize {
        let is_global = self.zoning.is_per_zone && self.zoning.quorum == QuorumScope::Global;
        let majority = if is_global {
            zones * usize::from(self.n) / 2 + 1
        } else {
            0
        };
        let w = self
            .open_transition()
            .map_or(self.w, |open| open.written.min(self.w));
        usize::from(w.max(self.zoning.write_zones)).max(majority)
    }

    /// The replicas that `n` stands for.
    pub fn chosen_replicas(&self) -> Replicas {
        if self.zoning.is_per_zone {
            Replicas::per_zone(self.n)
        } else {
            Replicas::spread(self.n)
        }
    }

    /// Checks the zone settings against the cluster.
    pub fn check_zones(&self, placement: &Placement) -> Result<(), PropertiesError> {
        Ok(self.check_members(placement.members())?)
    }

    /// Checks that these members can keep the bucket as its zone settings ask.
    pub fn check_members(&self, members: &[Member]) -> Result<(), ZoneError> {
        let Zoning {
            is_per_zone,
            write_zones,
            ..
        } = self.zoning;
        if !is_per_zone && write_zones <= 1 {
            return Ok(());
        }
        if let Some(member) = members.iter().find(|member| member.zone.is_empty()) {
            return Err(ZoneError::NoZone(member.id.clone()));
        }
        let zones = zone_sizes(members).len();
        if is_per_zone && zones * usize::from(self.n) > usize::from(N_MAX) {
            return Err(ZoneError::TooManyCopies {
                per_zone: self.n,
                zones,
            });
        }
        check_write_zones(write_zones, zones)
    }

    /// Checks the scope of a request, and the quorums that it names: R and PR, or W and PW.
    pub fn check_request(
        &self,
        scope: QuorumScope,
        answers: (&'static str, Option<u8>),
        primaries: (&'static str, Option<u8>),
    ) -> Result<(), PropertiesError> {
        match (self.zoning.is_per_zone, scope) {
            (false, QuorumScope::Local) => Err(ZoneError::NotPerZone.into()),
            (true, QuorumScope::Global) => match (answers, primaries) {
                ((name, Some(found)), _) if found == 0 || found > N_MAX => {
                    Err(ZoneError::GlobalQuorum { name, found }.into())
                }
                (_, (name, Some(found))) if found > N_MAX => {
                    Err(ZoneError::GlobalQuorum { name, found }.into())
                }
                _ => Ok(()),
            },
            _ => {
                answers
                    .1
                    .map_or(Ok(()), |found| self.check_quorum(answers.0, found))?;
                primaries
                    .1
                    .map_or(Ok(()), |found| self.check_primaries(primaries.0, found))
            }
        }
    }

    pub(super) fn check_zoning(&self) -> Result<(), ZoneError> {
        if self.zoning.is_per_zone {
            check_write_zones(self.zoning.write_zones, usize::from(N_MAX / self.n))
        } else if self.zoning.quorum == QuorumScope::Local {
            Err(ZoneError::NotPerZone)
        } else {
            check_write_zones(self.zoning.write_zones, usize::from(self.n))
        }
    }
}
