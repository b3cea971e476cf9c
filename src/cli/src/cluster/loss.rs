//! `rejoin cluster accept-loss`.

use crate::connection::Connection;
use crate::output::Format;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

pub async fn accept(force: bool, connection: &Connection, format: Format) -> anyhow::Result<()> {
    let request = connection.request(proto::AcceptLossRequest { force });
    let reply = connection.cluster().accept_loss(request).await?;
    format.print(&LossView::new(reply.get_ref()));
    Ok(())
}

views! {
    struct LossView from (reply: &proto::AcceptLossResponse) {
        partitions_lost: BTreeMap<String, u32> = reply.partitions_lost.clone().into_iter().collect(),
        is_accepted: bool,
    }
}

impl Display for LossView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (bucket, partitions) in &self.partitions_lost {
            writeln!(f, "{bucket}: {partitions} partitions have no whole copy")?;
        }
        f.write_str(if self.partitions_lost.is_empty() {
            "no partition is lost. One whose copies are on unreachable members is not lost until you remove them with --force"
        } else if self.is_accepted {
            "accepted; the owners go on with what they have, and `rejoin cluster members --wait` waits for that"
        } else {
            "nothing has changed yet; to report their missing keys as absent from now on, add --force"
        })
    }
}
