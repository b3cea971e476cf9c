//! Fetches the keys of the issuers that have a `keys_url`, and keeps the last good set of each in the data folder.
//!
//! Invariant: a failed fetch changes no keys.

use futures_util::future::join_all;
use rejoin_core::limits::access::ACCESS_LOOK_MS;
use rejoin_sandbox::library::digest_of;
use rejoin_security::access::Access;
use rejoin_security::cryptography;
use rejoin_security::users::fetched::FetchedKeys;
use rejoin_security::users::key_set::KeySet;
use rejoin_security::users::limits::{FETCH_TIMEOUT, KEY_SET_BYTES_MAX};
use rejoin_system::files;
use rejoin_system::supervisor::blocking;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use std::error::Error;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const FOLDER: &str = "issuer-keys";

type FetchError = Box<dyn Error + Send + Sync>;

/// Never ends.
pub async fn keep_fetching(access: Arc<Access>, data: PathBuf) {
    if !access.is_guarded() {
        return std::future::pending().await;
    }
    let fetched = &access.logins.fetched;
    loop {
        let due = fetched.begin(access.keys_urls());
        join_all(due.iter().map(|url| refresh(fetched, url, &data))).await;
        let pause = Duration::from_millis(ACCESS_LOOK_MS);
        let _ = tokio::time::timeout(pause, fetched.wanted.notified()).await;
    }
}

async fn refresh(fetched: &FetchedKeys, url: &Url, data: &Path) {
    let name = format!("{}.json", digest_of(url.as_str().as_bytes()));
    let file = data.join(FOLDER).join(name);
    if fetched.get(url).is_none()
        && let Ok(bytes) = tokio::fs::read(&file).await
        && let Ok(keys) = KeySet::parse(&bytes, false)
    {
        fetched.set(url, keys);
    }
    let outcome = fetch(url).await;
    let has_failed = outcome.is_err();
    match outcome {
        Ok((keys, bytes)) => {
            let is_new = fetched.get(url).is_none_or(|known| *known != keys);
            if is_new || !tokio::fs::try_exists(&file).await.unwrap_or(false) {
                let kept = blocking("keeping an issuer's keys", move || keep(&file, &bytes)).await;
                if let Err(error) = kept.map_err(io::Error::other).flatten() {
                    tracing::warn!(%url, %error, "cannot keep an issuer's keys for the next start");
                }
            }
            fetched.set(url, keys);
        }
        Err(error) => {
            let causes = std::iter::successors(Some(&*error as &dyn Error), |it| (*it).source());
            let error = Vec::from_iter(causes.map(ToString::to_string)).join(": ");
            tracing::warn!(%url, error, "cannot fetch an issuer's keys; the last good ones stay");
        }
    }
    fetched.end(url, has_failed);
}

async fn fetch(url: &Url) -> Result<(KeySet, Vec<u8>), FetchError> {
    cryptography::install_as_default();
    let mut client = (Client::builder().redirect(Policy::none())).timeout(FETCH_TIMEOUT);
    if url.scheme() == "http" {
        client = client.no_proxy().tls_certs_only([]);
    }
    // It reads the system's certificates.
    let client = blocking("a client for an issuer", || client.build()).await??;
    let mut response = client.get(url.clone()).send().await?;
    if response.status() != StatusCode::OK {
        return Err(format!("it answers {}", response.status()).into());
    }
    let mut bytes = Vec::new();
    while bytes.len() <= KEY_SET_BYTES_MAX
        && let Some(chunk) = response.chunk().await?
    {
        bytes.extend_from_slice(&chunk);
    }
    Ok((KeySet::parse(&bytes, false)?, bytes))
}

fn keep(file: &Path, bytes: &[u8]) -> io::Result<()> {
    file.parent().map_or(Ok(()), files::make_folder)?;
    let next = file.with_extension("next");
    let mut written = (files::options().write(true).create(true).truncate(true)).open(&next)?;
    written.write_all(bytes)?;
    written.sync_all()?;
    std::fs::rename(next, file)
}
