//! A setting without an effect gets a warning. A value that would not be used as written is refused.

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
async fn unknown_setting_is_refused_with_its_line_and_its_variable_gets_a_warning() {
    let refusal = refusal(b"\nconverge_quiet = \"10s\"\nweight = 1", &[]).await;
    let why = "delete or correct line 6 of n1.toml: unknown field `converge_quiet`";
    assert!(refusal.contains(why), "{refusal}");
    for variable in ["REJOIN_CONVERGE_QUIET", "REJOIN_STAND_IN_AFTER_MS"] {
        let (_, warnings) = check(b"", &[(variable, "10")], "").await;
        assert!(warnings.contains(&format!("{variable} is not a setting")));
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
    let variables = [("REJOIN_PORT", "7001"), ("REJOIN_MEMBERS", "n1=a:1")];
    let lines = b"metrics_open = true\nzone = 'east'\notlp.sample_one_in = 1";
    let (_, warnings) = check(lines, &variables, " --cert n1.crt").await;
    for warning in [
        "REJOIN_PORT is not a setting",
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
