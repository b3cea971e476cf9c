//! Backups in an object store that fails, hangs or is slow. `tests/object_store/run` checks a real one.

use crate::harness::{Harness, WAIT_MAX, putting, until};
use crate::support::mock_s3::{Behaviour, MockS3, Operation};
use rustix::process::{Pid, Signal, kill_process};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::process::Command;

const CREATE: &str = "backup create --out s3://backups/nightly --part-size 5MiB";
const VERIFY: &str = "backup verify s3://backups/nightly";

/// A cluster with the bucket `notes`, and a store for its backups.
struct Job {
    harness: Harness,
    store: MockS3,
}

impl Job {
    /// One node with one key.
    async fn new() -> Self {
        let job = Self::with_nodes(1).await;
        job.put("key", "value").await;
        job
    }

    async fn with_nodes(nodes: usize) -> Self {
        let harness = Harness::of(nodes).await;
        harness.edit("bucket create notes --n 1").await;
        let store = MockS3::start(None).await;
        Self { harness, store }
    }

    async fn put(&self, key: &str, value: &str) {
        let node = self.harness.node(0).await;
        until("the put is acknowledged", async || {
            node.try_put(putting("notes", key, value)).await.is_ok()
        })
        .await;
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.harness.command(0, line);
        self.store.configure(&mut command);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    async fn run(&self, line: &str) -> Output {
        let output = tokio::time::timeout(2 * WAIT_MAX, self.command(line).output()).await;
        output.expect("it ends").expect("it runs")
    }

    /// Runs a command that must succeed, and returns the number of records that it reports.
    async fn records(&self, line: &str) -> u64 {
        let output = self.run(line).await;
        assert!(output.status.success(), "{}", errors(&output));
        let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        report["records"].as_u64().expect("a count")
    }
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[tokio::test]
async fn a_backup_of_several_parts_is_uploaded_and_read_back() {
    let job = Job::with_nodes(1).await;
    for key in 0..6 {
        job.put(&key.to_string(), &"x".repeat(1_000_000)).await;
    }
    let records = job.records(CREATE).await;
    assert_eq!((records, job.records(VERIFY).await), (6, 6));
    let requests = job.store.state().requests.clone();
    let parts = requests.iter().filter(|it| **it == Operation::Part);
    assert_eq!(parts.count(), 2);

    // Retention reads the end of the object.
    job.harness.node(0).await.remove("notes").await;
    let held = job.run(&format!("{CREATE} --keep 1")).await;
    assert!(errors(&held).contains("may have lost"), "{}", errors(&held));
    assert_eq!(job.store.state().objects.len(), 2);
    job.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_signal_aborts_the_upload() {
    let job = Job::new().await;
    for (signal, stalled) in [
        (Signal::TERM, Operation::Part),
        (Signal::INT, Operation::Complete),
    ] {
        job.store.state().requests.clear();
        job.store.script(move |operation| {
            if operation == stalled {
                Behaviour::Hang
            } else {
                Behaviour::Serve
            }
        });
        let child = job.command(CREATE).spawn().expect("it starts");
        until("the upload is under way", async || {
            job.store.state().requests.contains(&stalled)
        })
        .await;
        assert_eq!(job.store.state().uploads.len(), 1);
        let pid = Pid::from_raw(child.id().expect("it runs") as i32).expect("a process");
        kill_process(pid, signal).expect("it is ours");
        let output = tokio::time::timeout(WAIT_MAX, child.wait_with_output()).await;
        assert!(!output.expect("it ends").expect("it ran").status.success());
        let state = job.store.state();
        assert!(state.uploads.is_empty() && state.objects.is_empty());
    }
    job.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_refused_part_aborts_the_upload_and_a_refused_read_is_no_damage() {
    let job = Job::new().await;
    job.records(CREATE).await;
    job.store.script(|operation| match operation {
        Operation::Get | Operation::Part => Behaviour::Fail(403),
        _ => Behaviour::Serve,
    });
    for line in [CREATE, VERIFY] {
        let output = job.run(line).await;
        let errors = errors(&output);
        assert_eq!(output.status.code(), Some(1), "{errors}");
        assert!(errors.contains("403"), "{errors}");
        assert!(!errors.contains("not whole"), "{errors}");
    }
    assert!(job.store.state().uploads.is_empty());
    job.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_authority_in_aws_ca_bundle_is_trusted() {
    let mut job = Job::new().await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    for line in [
        "cert authority --out authority",
        "cert node store --host 127.0.0.1 --authority authority --out store",
    ] {
        let made = job.command(line).current_dir(&folder).output().await;
        let made = made.expect("it runs");
        assert!(made.status.success(), "{}", errors(&made));
    }
    let file = |name: &str| folder.path().join(name);
    let certificate = CertificateDer::from_pem_file(file("store/store.crt"));
    let key = PrivateKeyDer::from_pem_file(file("store/store.key")).expect("a key");
    let provider = rejoin_security::cryptography::provider();
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the defaults")
        .with_no_client_auth()
        .with_single_cert(vec![certificate.expect("a certificate")], key);
    job.store = MockS3::start(Some(Arc::new(config.expect("they match")).into())).await;
    let mut command = job.command(CREATE);
    command.env("AWS_CA_BUNDLE", file("authority/client-ca.crt"));
    let output = command.output().await.expect("it runs");
    assert!(output.status.success(), "{}", errors(&output));
    assert_eq!(job.store.state().objects.len(), 1);
    job.harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn fifteen_seconds_of_throttling_do_not_fail_a_backup() {
    let job = Job::new().await;
    let mut first_part = None;
    job.store.script(move |operation| {
        if operation == Operation::Part
            && first_part.get_or_insert_with(Instant::now).elapsed() < Duration::from_secs(15)
        {
            Behaviour::Fail(503)
        } else {
            Behaviour::Serve
        }
    });
    assert_eq!(job.records(CREATE).await, 1);
    assert_eq!(job.records(VERIFY).await, 1);
    job.harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_part_that_hangs_is_sent_again() {
    let job = Job::new().await;
    let mut has_hung = false;
    job.store.script(move |operation| {
        if operation == Operation::Part && !std::mem::replace(&mut has_hung, true) {
            Behaviour::Hang
        } else {
            Behaviour::Serve
        }
    });
    assert_eq!(job.records(CREATE).await, 1);
    assert_eq!(job.records(VERIFY).await, 1);
    job.harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn an_outage_of_the_store_is_reported_as_unavailable() {
    let job = Job::new().await;
    job.records(CREATE).await;
    job.store.script(|operation| match operation {
        Operation::Get => Behaviour::Fail(503),
        _ => Behaviour::Serve,
    });
    let output = job.run(VERIFY).await;
    assert_eq!(output.status.code(), Some(6), "{}", errors(&output));
    assert!(!errors(&output).contains("not whole"));
    job.harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_slow_store_does_not_lose_the_stream_of_hints() {
    // More than three parts and the buffers of a connection.
    const HINTS: usize = 45;
    let mut job = Job::with_nodes(2).await;
    let node = job.harness.node(0).await;
    let mut keys = Vec::new();
    for key in (0..).map(|number: u32| number.to_string()) {
        if node.preference("notes", &key).await.nodes[0] == "n2" {
            keys.push(key);
        }
        if keys.len() == HINTS {
            break;
        }
    }
    job.harness.kill(1).await;
    for key in &keys {
        job.put(key, &"x".repeat(1_000_000)).await;
    }
    // Longer than a node leaves a connection unread.
    let mut parts = 0;
    job.store.script(move |operation| {
        parts += usize::from(operation == Operation::Part);
        if operation == Operation::Part && parts <= 3 {
            Behaviour::Delay(Duration::from_secs(50))
        } else {
            Behaviour::Serve
        }
    });
    let records = job.records(&format!("{CREATE} --without n2")).await;
    assert_eq!(records, HINTS as u64);
    assert_eq!(job.records(VERIFY).await, HINTS as u64);
    job.harness.end().await;
}
