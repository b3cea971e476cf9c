//! A prefix in an object store: S3, Google Cloud Storage or Azure Blob Storage.
//!
//! The file format is read and written through `Read` and `Write`, so every call here blocks the command's own thread.
//! The library retries requests that fail. Credentials come from the environment.
//!
//! Invariant: an object appears only when its upload is complete; a reader holds one range, an upload a few parts.

use super::sink::BackupSink;
use anyhow::Context as _;
use bytes::{Buf as _, Bytes};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt as _, WriteMultipart};
use std::io::{self, Read, Write};
use std::ops::Range;
use std::sync::Arc;
use url::Url;

/// Bytes of one read. Each has its own deadline and retries, so no connection has to last for a whole restore.
const RANGE_BYTES: u64 = 4 * 1024 * 1024;
/// Parts that are uploaded at a time, while the next one is filled.
const PARTS_IN_FLIGHT: usize = 2;
/// The most parts that S3 and Google Cloud Storage accept for one object.
const PARTS_MAX: u64 = 10_000;
/// The deadline of one request. The library's 30 s are too short for a part on a slow link.
const REQUEST_TIMEOUT: &str = "5m";

/// The objects directly under one prefix.
#[derive(Clone)]
pub struct RemoteFolder {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
}

impl RemoteFolder {
    /// Sends no request yet.
    pub fn new(url: &Url) -> anyhow::Result<Self> {
        let variables: &[&str] = match url.scheme() {
            "s3" => &["AWS_"],
            "gs" => &["GOOGLE_"],
            "az" => &["AZURE_", "IDENTITY_ENDPOINT"],
            other => {
                anyhow::bail!("{other}:// is not supported; use s3://, gs://, az:// or a path")
            }
        };
        // It fails only if a provider is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| variables.iter().any(|start| name.starts_with(start)));
        let timeout = ("timeout".to_owned(), REQUEST_TIMEOUT.to_owned());
        let options = std::iter::once(timeout).chain(environment);
        let (store, prefix) = object_store::parse_url_opts(url, options)?;
        let store = store.into();
        Ok(Self { store, prefix })
    }

    /// The name and the size of each object.
    pub fn files(&self) -> anyhow::Result<Vec<(String, u64)>> {
        let listed = wait(self.store.list_with_delimiter(Some(&self.prefix)))?;
        let objects = listed.objects.iter();
        let files = objects.filter_map(|it| Some((it.location.filename()?.to_owned(), it.size)));
        Ok(files.collect())
    }

    pub fn open(&self, name: &str) -> anyhow::Result<ObjectReader> {
        let path = self.path(name)?;
        let size = wait(self.store.head(&path))?.size;
        Ok(ObjectReader {
            store: Arc::clone(&self.store),
            path,
            unread: 0..size,
            buffer: Bytes::new(),
        })
    }

    pub fn create(&self, name: &str, part_bytes: u64) -> anyhow::Result<ObjectUpload> {
        let path = self.path(name)?;
        match wait(self.store.head(&path)) {
            Ok(_) => anyhow::bail!("it is there already; choose another name"),
            Err(object_store::Error::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let upload = wait(self.store.put_multipart(&path))?;
        let parts = WriteMultipart::new_with_chunk_size(upload, usize::try_from(part_bytes)?);
        Ok(ObjectUpload {
            parts: Some(parts),
            bytes_left: part_bytes * PARTS_MAX,
        })
    }

    pub fn remove(&self, name: &str) -> anyhow::Result<()> {
        Ok(wait(self.store.delete(&self.path(name)?))?)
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
            let range = start..end.min(start + RANGE_BYTES);
            self.buffer = wait(self.store.get_range(&self.path, range))?;
            self.unread.start += self.buffer.len() as u64;
        }
        let length = out.len().min(self.buffer.len());
        self.buffer.copy_to_slice(&mut out[..length]);
        Ok(length)
    }
}

/// A multipart upload, which is aborted if it is dropped.
pub struct ObjectUpload {
    /// None after `commit`.
    parts: Option<WriteMultipart>,
    bytes_left: u64,
}

impl Write for ObjectUpload {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let parts = self.parts.as_mut().expect("`commit` consumes the upload");
        // No more than a part at a time, or one large block would start many.
        let bytes = &bytes[..bytes.len().min(RANGE_BYTES as usize)];
        let left = self.bytes_left.checked_sub(bytes.len() as u64);
        self.bytes_left = left.ok_or_else(|| {
            let error = format!("the backup needs more than {PARTS_MAX} parts; raise --part-size");
            io::Error::other(error)
        })?;
        parts.write(bytes);
        wait(parts.wait_for_capacity(PARTS_IN_FLIGHT + 1))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BackupSink for ObjectUpload {
    fn commit(mut self: Box<Self>) -> anyhow::Result<()> {
        let parts = self.parts.take().expect("`commit` consumes the upload");
        wait(parts.finish()).context("completing the upload")?;
        Ok(())
    }
}

impl Drop for ObjectUpload {
    fn drop(&mut self) {
        let Some(mut parts) = self.parts.take() else {
            return;
        };
        // A part that arrives after the abort would stay. Whether it succeeds does not matter.
        let _ = wait(parts.wait_for_capacity(0));
        if let Err(error) = wait(parts.abort()) {
            errln!("the parts of the incomplete upload stay in the object store: {error}");
        }
    }
}

fn wait<T>(request: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(request))
}
