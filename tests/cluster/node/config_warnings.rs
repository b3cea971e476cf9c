//! A harmless setting without an effect gets a warning. A misspelt name, or a value that would not be used as written, is refused.

use crate::harness::Harness;
use crate::membership::cluster_init::{fails, rejoin, succeeds};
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

/// Why the check fails, with these lines added to the file.
async fn refusal(lines: &[u8], variables: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().expect("a temporary folder");
    std::fs::write(folder.path().join("n1.toml"), [PLAIN, lines].concat()).expect("written");
    let mut command = rejoin(folder.path(), "serve --check --config n1");
    fails(command.envs(variables.iter().copied())).await
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn value_that_would_not_be_used_as_written_is_refused() {
    #[rustfmt::skip]
    let lines: [(&[u8], &str); 11] = [
        (b"weight = 2.7", "`weight` is 2.7, which would be read as 3; give a whole number"),
        (b"cluster = 1.10", "`cluster` is 1.10, which would be read as \"1.1\"; put it in quotes"),
        (b"zone = 0x10", "`zone` is 0x10"),
        (b"zone = 'east '", "`zone` is 'east ', which begins or ends with white space"),
        (b"hints_max = true", "`hints_max` is true"),
        (b"hints_max = -5.0", "`hints_max` is -5.0"),
        (b"quarantine = 2", "`quarantine` is 2"),
        (b"otlp.sample_one_in = 0.1", "`otlp.sample_one_in` is 0.1"),
        (b"shards = 100", "`shards` is 100; give 0 to 64"),
        (b"[[members]]\nnode = 'n1'\npeer = 'a:1'\nzone = 1.50", "`members[0].zone` is 1.50"),
        (b"access.audit_file = 'caf\xe9'", "UTF-8"),
    ];
    for (line, why) in lines {
        let refusal = refusal(line, &[]).await;
        assert!(refusal.contains(why), "{why}: {refusal}");
    }
    for (variable, value, why) in [
        ("REJOIN_CLUSTER", "shop\r", "`cluster` is \"shop\\r\""),
        ("REJOIN_HINTS_MAX", "yes", "`hints_max` is \"yes\""),
        ("REJOIN_ROUTES", "n2=a:1,n2=b:1", "names n2 twice"),
    ] {
        let refusal = refusal(b"cluster = 'shop'", &[(variable, value)]).await;
        assert!(refusal.contains(why), "{why}: {refusal}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn name_with_white_space_can_be_written_with_an_escape() {
    let (config, warnings) = check(br#"cluster = "shop\r""#, &[], "").await;
    assert_eq!((&config["cluster"], &*warnings), (&json!("shop\r"), ""));
}

#[tokio::test]
async fn removed_setting_is_refused_in_the_file_and_as_a_variable() {
    let in_file = refusal(b"\nconverge_quiet = \"10s\"\nweight = 1", &[]).await;
    let why = "delete or correct line 6 of n1.toml: unknown field `converge_quiet`";
    assert!(in_file.contains(why), "{in_file}");
    for (variable, fix) in [
        ("REJOIN_CONVERGE_QUIET", "unset it"),
        ("REJOIN_CONVERGE_QUIET_MS", "unset it"),
        ("REJOIN_STAND_IN_AFTER_MS", "REJOIN_FALLBACK_AFTER"),
        ("REJOIN_PROBE_MS", "REJOIN_PROBE=10ms"),
    ] {
        let refusal = refusal(b"", &[(variable, "10")]).await;
        assert!(
            refusal.contains(variable) && refusal.contains(fix),
            "{refusal}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn byte_order_mark_does_not_make_a_short_token_long_enough() {
    let file = tempfile::NamedTempFile::new().expect("a private file");
    std::fs::write(&file, "\u{feff}thirteen-long").expect("written");
    let path = file.path().to_str().expect("text");
    let refusal = refusal(b"", &[("REJOIN_JOIN_TOKEN_FILE", path)]).await;
    assert!(refusal.contains("the token has 13 bytes"), "{refusal}");
}

#[tokio::test]
async fn misspelt_variables_are_refused_with_the_likely_setting_and_without_their_value() {
    let meant = [
        ("REJOIN_ACESS_FILE", "REJOIN_ACCESS_FILE"),
        ("REJOIN_ACL_FILE", "REJOIN_ACCESS_FILE"),
        ("REJOIN_AUTH_FILE", "REJOIN_ACCESS_FILE"),
        ("REJOIN_ACCESS_AUDIT_FILE", "REJOIN_AUDIT_FILE"),
        ("REJOIN_DATA_DIR", "REJOIN_DATA"),
        ("REJOIN_TLS_CERT", "REJOIN_TLS_CERTIFICATE"),
        ("REJOIN_JOIN_TOKEN", "REJOIN_JOIN_TOKEN_FILE"),
        ("REJOIN_FILE_ACCESS", "REJOIN_ACCESS_FILE"),
        ("REJOIN_CLIENT_CRL", "REJOIN_TLS_CLIENT_CRL"),
        ("REJOIN_CONFG", "REJOIN_CONFIG"),
        ("REJOIN_SEED", "REJOIN_SEEDS"),
        ("REJOIN_SONE", "REJOIN_ZONE"),
        ("REJION_ZONE", "REJOIN_ZONE"),
        ("rejoin_weight", "REJOIN_WEIGHT"),
        ("\u{feff}REJOIN_CLUSTER", "REJOIN_CLUSTER"),
    ];
    let refusal = refusal(b"", &meant.map(|(name, _)| (name, "hush:1"))).await;
    for (name, likely) in meant {
        let name = name.escape_default();
        let why = format!("{name} is not a setting; did you mean {likely}?");
        assert!(refusal.contains(&why), "{why}: {refusal}");
    }
    assert!(!refusal.contains("hush"));
}

#[tokio::test]
async fn misspelt_variable_stops_a_node_and_a_development_cluster_before_they_write() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    std::fs::write(folder.path().join("n1.toml"), PLAIN).expect("written");
    for line in [
        "serve --config n1 --client 127.0.0.1:0 --peer 127.0.0.1:0",
        "dev --port 0 --data data",
        "dev --demo",
    ] {
        let mut command = rejoin(folder.path(), line);
        let refusal = fails(command.env("REJOIN_ACESS_FILE", "access.toml")).await;
        assert!(refusal.contains("mean REJOIN_ACCESS_FILE?"), "{refusal}");
        assert!(!folder.path().join("data").exists());
    }
}

#[tokio::test]
async fn misspelt_variable_stops_a_command_before_it_contacts_a_node() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let named = " --server http://127.0.0.1:0";
    for (line, server, variable, why) in [
        ("get b k", named, "REJOIN_SEVER", "mean REJOIN_SERVER?"),
        ("watch b", named, "REJOIN_SEVER", "mean REJOIN_SERVER?"),
        ("import b", named, "rejoin_token", "mean REJOIN_TOKEN?"),
        ("get b k", "", "REJOIN_SERVER_URL", "mean REJOIN_SERVER?"),
        ("get b k", named, "REJOIN_SERVER_OLD", "no node answers"),
        ("get b k", named, "REJOIN_TOKEN_ADMIN", "no node answers"),
        ("get b k", named, "REJOIN_CI", "no node answers"),
        ("get b k", named, "REJOIN_ACESS_FILE", "no node answers"),
    ] {
        let mut command = rejoin(folder.path(), &format!("{line}{server}"));
        let refusal = fails(command.env_remove("REJOIN_SERVER").env(variable, "x")).await;
        assert!(refusal.contains(why), "{variable}: {refusal}");
    }
}

#[tokio::test]
async fn protection_that_would_be_ignored_is_refused() {
    let zone = refusal(b"zone = 'east'", &[("REJOIN_MEMBERS", "n1=a:1")]).await;
    assert!(zone.contains("give every founder its zone"), "{zone}");
    let agreed = check(b"zone = 'east'", &[("REJOIN_MEMBERS", "n1=a:1@east")], "").await;
    assert_eq!(agreed.1, "");
    let folder = tempfile::tempdir().expect("a temporary folder");
    std::fs::write(folder.path().join("n1.toml"), PLAIN).expect("written");
    let mut command = rejoin(folder.path(), "serve --check --config n1 --token-file t");
    let token = fails(command.env("REJOIN_TOKEN_FILE", "mine")).await;
    assert!(token.contains("`access.file`"), "{token}");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn settings_without_effect_get_a_warning() {
    let variables = [("REJOIN_PORT", "7001"), ("REJOIN_MEMBERS", "n1=a:1")];
    let lines = b"metrics_open = true\nweight = 2\notlp.sample_one_in = 1";
    let (_, warnings) = check(lines, &variables, "").await;
    for warning in [
        "REJOIN_PORT is not a setting",
        "`metrics_open` has no effect without `metrics`",
        "`weight` has no effect on a founding member",
        "`otlp` has no effect without `otlp.endpoint`",
    ] {
        assert!(warnings.contains(warning), "{warning}: {warnings}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn exact_values_and_the_variables_of_kubernetes_and_of_clients_get_none() {
    let lines = b"# caf\xc3\xa9\nweight = 2.7\ncluster = 7\npartitions = 64.0\nshards = '2'\ncache_bytes = 1_000_000\nhedge_after = 0";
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
        ("REJOIN_NODES", "http://127.0.0.1:7001"),
        ("REJOIN_SEED", "7"),
        ("REJOIN_SEED_BASE", "7"),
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
    let settings = [("REJOIN_IMAGE", "latest")];
    let harness = Harness::with_settings(StorageEngine::Sled, 1, 0, &settings).await;
    harness.logs(0, "REJOIN_IMAGE is not a setting").await;
    harness.end().await;
}
