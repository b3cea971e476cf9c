//! The client of an object store: its settings, its deadlines and retries, and what its errors mean.
//!
//! The file format is read and written through `Read` and `Write`, so a request blocks the command's own thread.
//! Credentials come from the environment.
//!
//! Invariant: a request that hangs is given up in time to be retried.

use super::interrupt::unless_interrupted;
use crate::failure::FailureKind;
use anyhow::Context as _;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{BackoffConfig, Certificate, ClientOptions, ObjectStore, RetryConfig};
use std::sync::Arc;
use std::time::Duration;
use url::Url;

/// The deadline of a request without its body.
const TIMEOUT_BASE: Duration = Duration::from_secs(15);
/// The slowest transfer of one request that is not taken for a hang.
const BYTES_PER_SECOND_MIN: u64 = 64 * 1024;
/// Leaves room for two more attempts within `RETRY_TIMEOUT`.
const TIMEOUT_MAX: Duration = Duration::from_secs(5 * 60);
/// The library does not sign a request again, and S3 accepts a signature for 15 minutes.
const RETRY_TIMEOUT: Duration = Duration::from_secs(12 * 60);
/// With `BACKOFF`, the pauses add up to about 100 s, and to at least 15 s.
const RETRIES_MAX: usize = 15;
const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_secs(1),
    max_backoff: Duration::from_secs(10),
    base: 3.0,
};

/// A client for requests that carry up to `body_bytes`. Sends no request yet.
pub fn connect(url: &Url, body_bytes: u64) -> anyhow::Result<Arc<dyn ObjectStore>> {
    rejoin_security::cryptography::install_as_default();
    let options = ClientOptions::new().with_timeout(request_timeout(body_bytes));
    let retry = RetryConfig {
        backoff: BACKOFF,
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_TIMEOUT,
    };
    // The builders have the same methods, but no common trait.
    macro_rules! build {
        ($builder:ty, $options:expr, $prefixes:expr) => {{
            let mut builder = <$builder>::new()
                .with_url(url.as_str())
                .with_client_options($options)
                .with_retry(retry);
            for (name, value) in variables($prefixes) {
                if let Ok(key) = name.to_ascii_lowercase().parse() {
                    builder = builder.with_config(key, value);
                }
            }
            Ok(Arc::new(builder.build()?))
        }};
    }
    match url.scheme() {
        "s3" => build!(AmazonS3Builder, with_aws_ca_bundle(options)?, &["AWS_"]),
        // Google's metadata server speaks plain HTTP.
        "gs" => build!(
            GoogleCloudStorageBuilder,
            options.with_allow_http(true),
            &["GOOGLE_"]
        ),
        "az" => build!(
            MicrosoftAzureBuilder,
            options,
            &["AZURE_", "IDENTITY_ENDPOINT"]
        ),
        other => anyhow::bail!("{other}:// is not supported; use s3://, gs://, az:// or a path"),
    }
}

/// Blocks until a request has finished, or the command is interrupted.
pub fn wait<T>(request: impl Future<Output = object_store::Result<T>>) -> anyhow::Result<T> {
    wait_with_grace(Duration::ZERO, request)
}

/// Like `wait`, but gives the request `grace` to finish after an interruption.
pub fn wait_with_grace<T>(
    grace: Duration,
    request: impl Future<Output = object_store::Result<T>>,
) -> anyhow::Result<T> {
    block_on(unless_interrupted(grace, request))?.map_err(|error| {
        if is_outage(&error) {
            FailureKind::Unavailable.error(format!("the object store is unavailable: {error}"))
        } else {
            error.into()
        }
    })
}

/// Blocks the command's thread, even if the command is interrupted.
pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(work))
}

fn request_timeout(body_bytes: u64) -> Duration {
    let transfer = Duration::from_secs(body_bytes / BYTES_PER_SECOND_MIN);
    TIMEOUT_MAX.min(TIMEOUT_BASE + transfer)
}

fn variables(prefixes: &[&str]) -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(move |(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix)))
}

/// Trusts the authorities in `AWS_CA_BUNDLE` too. The library does not read that variable.
fn with_aws_ca_bundle(options: ClientOptions) -> anyhow::Result<ClientOptions> {
    let Some(file) = std::env::var_os("AWS_CA_BUNDLE").filter(|file| !file.is_empty()) else {
        return Ok(options);
    };
    let why = || format!("reading AWS_CA_BUNDLE, {}", file.display());
    let pem = rejoin_security::files::read(file.as_ref()).with_context(why)?;
    let authorities = Certificate::from_pem_bundle(&pem).with_context(why)?;
    anyhow::ensure!(
        !authorities.is_empty(),
        "{}: it holds no PEM certificate",
        why()
    );
    Ok(authorities
        .into_iter()
        .fold(options, ClientOptions::with_root_certificate))
}

/// Whether the request failed in a way that may pass by itself.
fn is_outage(error: &object_store::Error) -> bool {
    use HttpErrorKind::{Connect, Interrupted, Request, Timeout};
    let is_transport = anyhow::Chain::new(error)
        .filter_map(|cause| cause.downcast_ref::<HttpError>())
        .any(|cause| matches!(cause.kind(), Connect | Interrupted | Request | Timeout));
    // The library exposes the status only in its message.
    let message = error.to_string();
    let status = message.split_once("status code: ").map(|(_, rest)| rest);
    let is_busy = |status: &str| ["5", "408", "429"].iter().any(|it| status.starts_with(it));
    is_transport || status.is_some_and(is_busy)
}
