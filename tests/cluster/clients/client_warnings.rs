//! The Rust client logs the warnings that its results have no field for.

use crate::clients::client_calls::connect;
use crate::harness::{Harness, bound};
use crate::plugins::scripts::PATIENT;
use rejoin_client::{Error, Value};
use rejoin_wire::proto::v1 as proto;
use tracing::instrument::WithSubscriber as _;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn warnings_of_updates_and_of_existing_buckets_are_logged() {
    let harness = Harness::of(1).await;
    harness.edit(&format!("bucket create carts --n 1 --resolver shopping-cart --edits=false --ancestors 2 --merge-on-put false --value-bytes-warn 100 {PATIENT}")).await;
    let carts = connect(&harness).await.bucket("carts");

    let log = tempfile::NamedTempFile::new().expect("a file");
    let logger = tracing_subscriber::fmt().with_writer(log.reopen().expect("the log"));
    // With only one dispatcher, `tracing` disables for all threads an event that another test reaches first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let logged = || std::fs::read_to_string(log.path()).expect("the log");
    async {
        let large = format!(r#"{{"items":{{"{}":1}}}}"#, "x".repeat(100));
        let change = |_: &[Value]| Ok::<_, Error>(large.clone());
        carts.update("k", change).await.expect("updated");
        assert!(logged().contains("warns above 100"), "{}", logged());

        let client = connect(&harness).await;
        for (resolver, ancestors, warnings) in [
            ("shopping-cart", 2, 0),
            ("shopping-cart", 3, 1),
            ("max", 3, 1),
        ] {
            let asked = proto::Properties {
                n: Some(1),
                resolver: Some(bound(resolver)),
                ancestors: Some(ancestors),
                edits: Some(false),
                ..proto::Properties::default()
            };
            let ensured = client.ensure_bucket("carts", asked).await;
            let refusal = ensured.err().map(|error| error.to_string());
            assert_eq!(
                refusal.as_ref().map(|it| it.contains("BUCKET_DIFFERS")),
                (resolver == "max").then_some(true),
                "{refusal:?}"
            );
            assert_eq!(
                logged().matches("keeps its own").count(),
                warnings,
                "{}",
                logged()
            );
        }
        assert!(logged().contains("its own ancestors;"), "{}", logged());
    }
    .with_subscriber(logger.finish())
    .await;
    harness.end().await;
}
