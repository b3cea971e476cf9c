//! The union of log lines; beyond 500 it is cut to the newest 400, so that old lines find room again.
#![no_std]

use author::*;

plugin!(
    "log-rotation",
    (
        "audit/7",
        [
            "1001 login\n1002 view",
            "1001 login\n1003 edit",
            "1004 logout"
        ]
    )
);

const ROTATE_ABOVE: usize = 500;
const KEPT: usize = 400;

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let mut log = union_of(siblings)?;
    if log.len() > ROTATE_ABOVE {
        log.drain(..log.len() - KEPT);
    }
    Some(log.join("\n"))
}
