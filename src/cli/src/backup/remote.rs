//! A prefix in an object store: S3, Google Cloud Storage or Azure Blob Storage.
//!
//! Deadlines, retries and credentials are left to `store_client`.
//!
//! Invariant: an object appears only when its upload is complete; a reader holds one range.

use super::store_client::{connect, wait};
use super::upload::ObjectUpload;
use crate::streams;
use anyhow::Context as _;
use bytes::{Buf as _, Bytes};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _};
use std::io::{self, Read};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use url::Url;

/// Bytes of one read. Each has its own deadline and retries, so no connection has to last for a whole restore.
const RANGE_BYTES: u64 = 4 * 1024 * 1024;
/// The first read of an object is shorter, because an increment may need only its header.
const FIRST_RANGE_BYTES: u64 = 64 * 1024;
/// How long a person waits for a small request before the command says why.
const NOTICE_AFTER: Duration = Duration::from_secs(3);

/// The objects directly under one prefix.
#[derive(Clone)]
pub struct RemoteFolder {
    url: Url,
    store: Arc<dyn ObjectStore>,
    prefix: Path,
}

impl RemoteFolder {
    /// Sends no request yet.
    pub fn new(url: &Url) -> anyhow::Result<Self> {
        Ok(Self {
            url: url.clone(),
            store: connect(url, RANGE_BYTES)?,
            prefix: Path::from_url_path(url.path())?,
        })
    }

    /// The name and the size of each object.
    pub fn files(&self) -> anyhow::Result<Vec<(String, u64)>> {
        let request = self.store.list_with_delimiter(Some(&self.prefix));
        let listed = wait(with_notice(request))?;
        let objects = listed.objects.iter();
        let files = objects.filter_map(|it| Some((it.location.filename()?.to_owned(), it.size)));
        Ok(files.collect())
    }

    /// Reads the last `bytes_max` bytes of an object, or all of a shorter one.
    pub fn open_tail(&self, name: &str, bytes_max: u64) -> anyhow::Result<ObjectReader> {
        let path = self.path(name)?;
        let size = wait(with_notice(self.store.head(&path)))?.size;
        Ok(ObjectReader {
            store: Arc::clone(&self.store),
            path,
            unread: size.saturating_sub(bytes_max)..size,
            buffer: Bytes::new(),
        })
    }

    pub fn read_range(&self, name: &str, range: Range<u64>) -> anyhow::Result<Bytes> {
        wait(self.store.get_range(&self.path(name)?, range))
    }

    pub fn create(&self, name: &str, part_bytes: u64) -> anyhow::Result<ObjectUpload> {
        let path = self.path(name)?;
        let exists = wait(async {
            match with_notice(self.store.head(&path)).await {
                Ok(_) => Ok(true),
                Err(object_store::Error::NotFound { .. }) => Ok(false),
                Err(error) => Err(error),
            }
        })?;
        anyhow::ensure!(!exists, "it already exists; choose another name");
        // A client of its own, because its deadline depends on the size of a part.
        let store = connect(&self.url, part_bytes)?;
        ObjectUpload::begin(&*store, &path, usize::try_from(part_bytes)?)
    }

    pub fn remove(&self, name: &str) -> anyhow::Result<()> {
        wait(self.store.delete(&self.path(name)?))
    }

    fn path(&self, name: &str) -> anyhow::Result<Path> {
        Ok(Path::parse(format!("{}/{name}", self.prefix))?)
    }
}

/// Reads an object range by range.
pub struct ObjectReader {
    store: Arc<dyn ObjectStore>,
    path: Path,
    unread: Range<u64>,
    buffer: Bytes,
}

impl Read for ObjectReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.buffer.is_empty() && !self.unread.is_empty() {
            let Range { start, end } = self.unread;
            let bytes = if start == 0 {
                FIRST_RANGE_BYTES
            } else {
                RANGE_BYTES
            };
            let range = start..end.min(start + bytes);
            self.buffer = wait(self.store.get_range(&self.path, range))
                .context("downloading it")
                .map_err(io::Error::other)?;
            self.unread.start += self.buffer.len() as u64;
        }
        let length = out.len().min(self.buffer.len());
        self.buffer.copy_to_slice(&mut out[..length]);
        Ok(length)
    }
}

/// A wrong endpoint is retried like an outage, so a person at a terminal is told what the command waits for.
async fn with_notice<T>(request: impl Future<Output = T>) -> T {
    let mut request = pin!(request);
    if let Ok(answer) = tokio::time::timeout(NOTICE_AFTER, &mut request).await {
        return answer;
    }
    let Some(spinner) = streams::spinner() else {
        return request.await;
    };
    spinner.set_message("retrying at the object store; check its endpoint and the credentials");
    let answer = request.await;
    spinner.finish_and_clear();
    answer
}
