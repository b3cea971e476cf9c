//! A backup on its way to an object store, as a multipart upload.
//!
//! The library's `WriteMultipart` is not used, because it cannot be aborted once it has begun to finish.
//!
//! Invariant: an upload that is dropped before it is complete is aborted, in bounded time.

use super::sink::BackupSink;
use super::store_client::{block_on, wait, wait_with_grace};
use anyhow::Context as _;
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt as _, PutPayloadMut};
use std::io::{self, Write};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Parts that are uploaded at a time, while the next one is filled.
const PARTS_IN_FLIGHT: usize = 2;
/// The most parts that S3 and Google Cloud Storage accept for one object.
const PARTS_MAX: u32 = 10_000;
/// How long an abort waits for requests in flight, and then for its own. Together they stay below the 30 s that
/// Kubernetes leaves between SIGTERM and SIGKILL.
const REQUEST_GRACE: Duration = Duration::from_secs(3);
const ABORT_TIMEOUT: Duration = Duration::from_secs(20);

/// A multipart upload, which is aborted if it is dropped.
pub struct ObjectUpload {
    upload: Box<dyn MultipartUpload>,
    part_bytes: usize,
    /// The part that is being filled.
    buffer: PutPayloadMut,
    parts_started: u32,
    in_flight: JoinSet<object_store::Result<()>>,
    is_complete: bool,
}

impl ObjectUpload {
    pub fn begin(store: &dyn ObjectStore, path: &Path, part_bytes: usize) -> anyhow::Result<Self> {
        Ok(Self {
            // Without the answer, the upload could not be aborted.
            upload: wait_with_grace(REQUEST_GRACE, store.put_multipart(path))?,
            part_bytes,
            buffer: PutPayloadMut::new(),
            parts_started: 0,
            in_flight: JoinSet::new(),
            is_complete: false,
        })
    }

    /// Starts to upload the buffer, and waits until at most `in_flight_max` parts are in flight.
    #[expect(clippy::disallowed_methods, reason = "the upload joins its parts")]
    fn send_buffer(&mut self, in_flight_max: usize) -> anyhow::Result<()> {
        if !self.buffer.is_empty() {
            anyhow::ensure!(
                self.parts_started < PARTS_MAX,
                "the backup needs more than {PARTS_MAX} parts; raise --part-size"
            );
            self.parts_started += 1;
            let part = std::mem::take(&mut self.buffer).freeze();
            self.in_flight.spawn(self.upload.put_part(part));
        }
        wait(async {
            while self.in_flight.len() > in_flight_max
                && let Some(part) = self.in_flight.join_next().await
            {
                part??;
            }
            Ok(())
        })
        .context("uploading a part")
    }
}

impl Write for ObjectUpload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let space = self.part_bytes - self.buffer.content_length();
        let length = bytes.len().min(space);
        self.buffer.extend_from_slice(&bytes[..length]);
        if length == space {
            self.send_buffer(PARTS_IN_FLIGHT)
                .map_err(io::Error::other)?;
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BackupSink for ObjectUpload {
    fn commit(mut self: Box<Self>) -> anyhow::Result<()> {
        self.send_buffer(0)?;
        wait_with_grace(REQUEST_GRACE, self.upload.complete()).context("completing the upload")?;
        self.is_complete = true;
        Ok(())
    }
}

impl Drop for ObjectUpload {
    fn drop(&mut self) {
        if self.is_complete {
            return;
        }
        let aborted = block_on(async {
            // A part that arrives after the abort would stay. Whether it succeeds does not matter.
            let drained = async { while self.in_flight.join_next().await.is_some() {} };
            let _ = timeout(REQUEST_GRACE, drained).await;
            self.in_flight.shutdown().await;
            timeout(ABORT_TIMEOUT, self.upload.abort()).await??;
            anyhow::Ok(())
        });
        if let Err(error) = aborted {
            errln!("the parts of the incomplete upload stay in the object store: {error}");
        }
    }
}
