//! The version that a put brings, with the expiry and the marks that a typed key gives it.

use crate::causality::lifetime::Lifetime;
use crate::causality::marks::next_put;
use crate::causality::trail::Trail;
use crate::causality::version::Version;
use crate::coordinator::put::decide::turn::WriteTurn;
use crate::coordinator::request::Ttl;

/// A put sets a typed key's expiry if it names one that lies ahead. If it names none, it can only extend it.
pub(super) fn own_version(turn: &WriteTurn) -> Version {
    let request = turn.write().request();
    let bucket = &turn.guests.bucket;
    let mut own = request.version.clone();
    if !bucket.is_typed() || own.is_tombstone() {
        return own;
    }
    let Version {
        written_at_ms: wall_ms,
        expires_at_ms,
        ..
    } = own;
    let names_expiry = turn.checked_value.names_expiry;
    let renews = !names_expiry && request.ttl != Ttl::Kept && !bucket.keeps_expiry;
    let life = match Lifetime::of(turn.object.live(wall_ms)) {
        Some(life) if names_expiry && own.is_live(wall_ms) => Lifetime {
            expires_at_ms,
            ..life
        },
        Some(life) if renews => expires_at_ms.map_or(life, |at_ms| life.extended_to(at_ms)),
        Some(life) => life,
        None => Lifetime {
            since_ms: wall_ms,
            expires_at_ms,
        },
    };
    own.expires_at_ms = life.expires_at_ms;
    own.trail = Trail::of_put(life.since_ms, next_put(&turn.object, wall_ms)).shared();
    own
}
