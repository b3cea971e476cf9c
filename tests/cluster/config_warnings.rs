//! What a node is given and does not use as written gets a warning, and still starts the node.

use super::cluster_init::{fails, rejoin, succeeds};
use super::harness::Harness;
use rejoin_server::config::StorageEngine;
use serde_json::{Value, json};

const PLAIN: &[u8] = b"node = 'n1'\ndata = 'data'\ninsecure = true\nseeds = ['127.0.0.1:1']\n";

/// The effective configuration and the warnings, with these lines added to the file.
async fn check(lines: &[u8], variables: &[(&str, &str)], options: &str) -> (Value, String) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    std::fs::write(folder.path().join("n1.toml"), [PLAIN, lines].concat()).expect("written");
    let mut command = rejoin(
        folder.path(),
        &format!("serve --check --json --config n1{options}"),
    );
    let (output, warnings) = succeeds(command.envs(variables.iter().copied())).await;
    (serde_json::from_str(&output).expect("JSON"), warnings)
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn lossy_values_keep_their_released_meaning_and_get_a_warning() {
    let member = b"[[members]]\nnode = 'n1'\npeer = 'a:1'\nzone = 1.50";
    let cases: [(&[u8], &str, Value, &str); 8] = [
        (
            b"weight = 2.7",
            "/weight",
            json!(3),
            "`weight` is 2.7, which is read as 3",
        ),
        (
            b"cluster = 1.10",
            "/cluster",
            json!("1.1"),
            "`cluster` is 1.10, which is read as \"1.1\"",
        ),
        (b"zone = 0x10", "/zone", json!("16"), "`zone` is 0x10"),
        (
            b"hints_max = true",
            "/hints_max",
            json!(1),
            "`hints_max` is true",
        ),
        (
            b"hints_max = -5.0",
            "/hints_max",
            json!(0),
            "`hints_max` is -5.0",
        ),
        (
            b"quarantine = 2",
            "/quarantine",
            json!(true),
            "`quarantine` is 2",
        ),
        (
            member,
            "/members/0/zone",
            json!("1.5"),
            "`members[0].zone` is 1.50",
        ),
        (
            b"access.audit_file = 'caf\xe9'",
            "/access/audit_file",
            json!("caf\u{fffd}"),
            "not UTF-8",
        ),
    ];
    for (line, field, value, warning) in cases {
        let (config, warnings) = check(line, &[], "").await;
        assert_eq!(config.pointer(field), Some(&value));
        assert!(
            warnings.contains(warning) && warnings.lines().count() == 1,
            "{warning}: {warnings}"
        );
    }
}

#[tokio::test]
async fn unknown_variables_are_named_with_the_likely_setting_and_without_their_value() {
    let meant = [
        ("REJOIN_ACESS_FILE", "REJOIN_ACCESS_FILE"),
        ("REJOIN_ACCESS_AUDIT_FILE", "REJOIN_AUDIT_FILE"),
        ("REJOIN_DATA_DIR", "REJOIN_DATA"),
        ("REJOIN_TLS_CERT", "REJOIN_TLS_CERTIFICATE"),
        ("REJOIN_JOIN_TOKEN", "REJOIN_JOIN_TOKEN_FILE"),
        ("REJION_ZONE", "REJOIN_ZONE"),
        ("rejoin_weight", "REJOIN_WEIGHT"),
        ("\u{feff}REJOIN_CLUSTER", "REJOIN_CLUSTER"),
    ];
    let (_, warnings) = check(b"", &meant.map(|(name, _)| (name, "hush")), "").await;
    for (name, likely) in meant {
        let name = name.escape_default();
        let warning = format!("{name} is not a setting, and is ignored; did you mean {likely}?");
        assert!(warnings.contains(&warning), "{warning}: {warnings}");
    }
    assert!(!warnings.contains("hush"));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn settings_without_effect_get_a_warning() {
    let variables = [
        ("REJOIN_PORT", "7001"),
        ("REJOIN_CLUSTER", "shop\r"),
        ("REJOIN_HINTS_MAX", "yes"),
        ("REJOIN_ROUTES", "n2=a:1,n2=b:1"),
        ("REJOIN_MEMBERS", "n1=a:1"),
    ];
    let lines = b"shards = 100\nmetrics_open = true\nzone = 'east'\notlp.sample_one_in = 1";
    let (_, warnings) = check(lines, &variables, " --cert n1.crt").await;
    for warning in [
        "REJOIN_PORT is not a setting",
        "`cluster` is \"shop\\r\"",
        "`hints_max` is \"yes\", which is read as 1",
        "names n2 twice",
        "`shards` is 100, which is read as 64",
        "`metrics_open` has no effect without `metrics`",
        "`zone` has no effect on a founding member",
        "`otlp` has no effect without `otlp.endpoint`",
        "`tls.certificate`",
    ] {
        assert!(warnings.contains(warning), "{warning}: {warnings}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn exact_values_and_the_variables_of_kubernetes_and_of_clients_get_none() {
    let lines = b"# caf\xe9\nweight = 2.7\ncluster = 7\npartitions = 64.0\nshards = '2'\ncache_bytes = 1_000_000\nhedge_after = 0";
    let variables = [
        ("REJOIN_WEIGHT", "2"),
        ("REJOIN_SERVICE_HOST", "10.0.0.1"),
        ("REJOIN_SERVICE_PORT", "7001"),
        ("REJOIN_NODES_SERVICE_PORT_CLIENT", "7001"),
        ("REJOIN_PORT", "tcp://10.0.0.1:7001"),
        ("REJOIN_METRICS_PORT", "tcp://10.0.0.1:9464"),
        ("REJOIN_PORT_7001_TCP", "tcp://10.0.0.1:7001"),
        ("REJOIN_PORT_7001_TCP_ADDR", "10.0.0.1"),
        ("REJOIN_SERVER", "https://10.0.0.1:7001"),
        ("REJOIN_CA", "ca.crt"),
        ("HOME", "/"),
    ];
    assert_eq!(check(lines, &variables, "").await.1, "");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn file_that_is_no_text_is_refused_with_the_fix() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let unmarked_utf16: Vec<u8> = PLAIN.iter().flat_map(|byte| [*byte, 0]).collect();
    std::fs::write(folder.path().join("n1.toml"), unmarked_utf16).expect("written");
    let refusal = fails(&mut rejoin(folder.path(), "serve --check --config n1.toml")).await;
    assert!(
        refusal.contains("n1.toml") && refusal.contains("save it as UTF-8"),
        "{refusal}"
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn node_starts_and_logs_its_warnings() {
    let settings = [("REJOIN_ACESS_FILE", "access.toml")];
    let harness = Harness::with_settings(StorageEngine::Sled, 1, 0, &settings).await;
    harness.logs(0, "did you mean REJOIN_ACCESS_FILE?").await;
    harness.end().await;
}
