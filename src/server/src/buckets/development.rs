//! The defaults of a new bucket on a node of `rejoin dev`, where the usual ones would make every request fail.
//!
//! Invariant: what the caller names is never changed, and the bucket shows what it got. So no answer promises more than was done.

use crate::node::Node;
use rejoin_core::bucket::{Ack, Properties};
use rejoin_wire::proto::v1 as proto;

/// Lowers the defaults that this cluster cannot meet, and returns a warning for each.
pub fn fit_defaults(
    node: &Node,
    asked: &proto::Properties,
    properties: &mut Properties,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if !node.config.development {
        return warnings;
    }
    if node.nodes_total() == 1 {
        let usual = (properties.r, properties.w);
        if asked.r.is_none() && properties.pr <= 1 {
            properties.r = 1;
        }
        let writes_min = properties.pw.max(properties.zoning.write_zones);
        if asked.w.is_none() && writes_min.max(properties.dw.unwrap_or(0)) <= 1 {
            properties.w = 1;
        }
        if usual != (properties.r, properties.w) {
            warnings.push(
                "r and w default to 1 on a single development node; raise them if you add nodes"
                    .to_owned(),
            );
        }
    }
    if !node.store.is_durable() && asked.ack() == proto::Ack::Unspecified && asked.dw.is_none() {
        properties.ack = Ack::Buffered;
        warnings.push(
            "this development node cannot promise durable writes, so the bucket is buffered"
                .to_owned(),
        );
    }
    warnings
}
