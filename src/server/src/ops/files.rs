//! The metrics that come from files: disk space, the size of the data folder, and the expiry of certificates.
//!
//! Invariant: a disk that hangs takes these metrics off the page and blocks one thread; the rest of the page is served.

use crate::config::TlsConfig;
use crate::node::Node;
use crate::peers::certificates::expiry;
use crate::telemetry::metrics::definitions as metric;
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::Page;
use rejoin_storage::space::{Space, allocated_bytes};
use rejoin_system::supervisor::blocking;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Well within the deadline of a page.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// These metrics of a node, if the disk answers in time.
pub async fn collect(node: &Arc<Node>) -> Option<Page> {
    let reading = async {
        let permit = Arc::clone(&node.instruments.file_reader).acquire_owned();
        let (permit, node) = (permit.await.ok()?, Arc::clone(node));
        let read = blocking("the metrics of files", move || {
            let _permit = permit;
            let mut page = Page::default();
            write_disk(&node.config.data, &mut page);
            page.single(&metric::DATA_REUSABLE, node.store.reusable_bytes());
            if let Some(tls) = &node.config.tls {
                write_certificates(tls, &mut page);
            }
            page
        });
        read.await.ok()
    };
    tokio::time::timeout(READ_TIMEOUT, reading).await.ok()?
}

fn write_disk(data: &Path, page: &mut Page) {
    if let Ok(space) = Space::of(data) {
        page.single(&metric::DISK_FREE, space.free);
        page.single(&metric::DISK_SIZE, space.total);
    }
    if let Some(bytes) = allocated_bytes(data) {
        page.single(&metric::DATA_SIZE, bytes);
    }
}

fn write_certificates(tls: &TlsConfig, page: &mut Page) {
    let files = [
        ("certificate", &tls.certificate),
        ("client_ca", &tls.client_ca),
        ("peer_certificate", &tls.peer_certificate),
        ("peer_ca", &tls.peer_ca),
    ];
    let samples = files
        .into_iter()
        .filter_map(|(field, file)| Some(([Label::certificate(field)], expiry(file.as_deref()?)?)));
    page.samples(&metric::CERTIFICATE_EXPIRY, samples);
}
