#![allow(clippy::unwrap_used, clippy::panic)]

use std::path::PathBuf;

use super::{
    AddressList, Config, ConfigError, Kind, Layers, LogFormat, ReachSetting, SETTINGS, SecretText,
};

fn valid() -> Config {
    Config {
        id: 1,
        dir: std::env::temp_dir().join("aspen-config-test-absent"),
        cookie: SecretText::new("secret"),
        ..Config::default()
    }
}

/// Changes a valid configuration and answers the setting that the error names and its text.
fn refused(change: impl FnOnce(&mut Config)) -> (&'static str, String) {
    let mut config = valid();
    change(&mut config);
    let error = config.validate().unwrap_err();
    match &error {
        ConfigError::Invalid { name, .. } => (name, error.to_string()),
        other => panic!("{other}"),
    }
}

fn variable(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

#[test]
fn later_layers_override_earlier_ones() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("aspen.toml");
    std::fs::write(&file, "id = 1\nheartbeat_ms = 100\nlog_format = \"json\"\n").unwrap();
    let config = Layers::new()
        .file(&file)
        .unwrap()
        .environment([variable("ASPEN_ID", "2"), variable("ASPEN_HISTORY_MS", "7_000")])
        .unwrap()
        .texts("flag", [("id", "3"), ("bootstrap", "true")])
        .unwrap()
        .build()
        .unwrap();
    assert_eq!((config.id, config.heartbeat_ms, config.history_ms), (3, 100, 7_000));
    assert_eq!((config.log_format, config.bootstrap), (LogFormat::Json, true));
    assert_eq!(config.append_timeout_ms, Config::default().append_timeout_ms);
}

#[test]
fn unknown_names_are_errors_that_name_them() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("aspen.toml");
    std::fs::write(&file, "hartbeat_ms = 100\n").unwrap();
    let error = Layers::new().file(&file).unwrap_err().to_string();
    assert!(error.contains("hartbeat_ms") && error.contains("aspen.toml"), "{error}");
    assert!(Layers::new().texts("flag", [("nonsense", "1")]).is_err());
}

#[test]
fn variables_of_others_are_left_alone() {
    let others = [
        ("PATH", "/bin"),
        ("ASPEN_TICKET", "aspen…"),
        ("ASPEN_LOG", "debug"),
        ("ASPEN_LOCK_TOKEN", "7"),
    ];
    let layers = Layers::new().environment(others.map(|(name, value)| variable(name, value)));
    let layers = layers.unwrap();
    assert_eq!(layers.warnings(), <[String; 0]>::default());
    assert_eq!(layers.build().unwrap(), Config::default());
}

/// Kubernetes sets such variables in every container when a service is named `aspen`.
#[test]
fn unknown_variables_are_ignored_with_a_warning() {
    let service = [("ASPEN_SERVICE_HOST", "10.0.0.1"), ("ASPEN_PORT", "tcp://10.0.0.1:4000")];
    let layers = Layers::new().environment(service.map(|(name, value)| variable(name, value)));
    let layers = layers.unwrap();
    assert_eq!(layers.warnings().len(), 2);
    assert!(layers.warnings()[0].ends_with("ASPEN_SERVICE_HOST names no setting and is ignored"));
    assert_eq!(layers.build().unwrap(), Config::default());
    for (typed, meant) in [
        ("ASPEN_COKIE", "ASPEN_COOKIE"),
        ("ASPEN_JOINN", "ASPEN_JOIN"),
        ("ASPEN_LISTEM", "ASPEN_LISTEN"),
        ("ASPEN_RAECH", "ASPEN_REACH"),
    ] {
        let layers = Layers::new().environment([variable(typed, "x")]).unwrap();
        let warning = &layers.warnings()[0];
        assert!(
            warning.contains(typed) && warning.contains(&format!("mean {meant}?")),
            "{warning}"
        );
    }
}

#[test]
fn a_bad_value_names_its_layer_and_setting() {
    let error = Layers::new().environment([variable("ASPEN_ID", "one")]).unwrap_err().to_string();
    assert!(error.contains("environment") && error.contains("`id`"), "{error}");
    let error = Layers::new().texts("flag", [("listen", "nowhere")]).unwrap_err().to_string();
    assert!(error.contains("flag") && error.contains("`listen`"), "{error}");
    let error = Layers::new().texts("flag", [("reach", "everywhere")]).unwrap_err().to_string();
    assert!(error.contains("`reach`") && error.contains("loopback"), "{error}");
    let error = Layers::new().texts("flag", [("id", "-1")]).unwrap_err().to_string();
    assert!(error.contains("`id`"), "{error}");
    assert!(Layers::new().texts("flag", [("bootstrap", "maybe")]).is_err());
}

#[test]
fn a_file_that_is_missing_or_no_toml_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("absent.toml");
    assert!(Layers::new().file(&file).unwrap_err().to_string().contains("absent.toml"));
    std::fs::write(&file, "id = = 1").unwrap();
    assert!(Layers::new().file(&file).unwrap_err().to_string().contains("absent.toml"));
    std::fs::write(&file, "[raft]\nheartbeat_ms = 1\n").unwrap();
    assert!(Layers::new().file(&file).unwrap_err().to_string().contains("raft"));
}

#[test]
fn a_valid_configuration_has_no_warnings() {
    assert_eq!(valid().validate().unwrap(), Vec::<String>::new());
}

#[test]
fn identity_settings_are_required() {
    assert_eq!(refused(|config| config.id = 0).0, "id");
    let (name, text) = refused(|config| config.cookie = SecretText::default());
    assert!(name == "cookie" && text.contains("ASPEN_COOKIE"), "{text}");
    assert_eq!(refused(|config| config.cookie_file = Some("c".into())).0, "cookie_file");
}

#[test]
fn the_directory_must_be_usable() {
    assert_eq!(refused(|config| config.dir = PathBuf::new()).0, "dir");
    let file = tempfile::NamedTempFile::new().unwrap();
    let (name, text) = refused(|config| config.dir = file.path().to_owned());
    assert!(name == "dir" && text.contains("not a directory"), "{text}");
    let (name, text) = refused(|config| config.dir = file.path().join("absent/node"));
    assert!(name == "dir" && text.contains("parent"), "{text}");
}

#[test]
fn a_node_starts_a_cluster_or_joins_one() {
    let both = |config: &mut Config| {
        config.bootstrap = true;
        config.join = Some("aspen".into());
    };
    assert_eq!(refused(both).0, "bootstrap");
    let twice = |config: &mut Config| {
        config.join = Some("aspen".into());
        config.join_file = Some("ticket".into());
    };
    assert_eq!(refused(twice).0, "join_file");
}

#[test]
fn the_network_is_private_unless_asked() {
    let (name, text) = refused(|config| config.listen = "0.0.0.0:4000".parse().unwrap());
    assert!(name == "reach" && text.contains("lan"), "{text}");
    assert_eq!(refused(|config| config.relay_url = Some("https://r".into())).0, "relay_url");
    assert_eq!(refused(|config| config.reach = ReachSetting::Relay).0, "relay_url");
    let open = |config: &mut Config| config.ops_listen = Some("0.0.0.0:9000".parse().unwrap());
    let (name, text) = refused(open);
    assert!(name == "ops_listen" && text.contains("ops_public"), "{text}");
    let mut config = valid();
    open(&mut config);
    config.ops_public = true;
    config.validate().unwrap();
}

#[test]
fn advertised_addresses_are_a_list_that_others_can_call() {
    let addresses = "10.0.0.1:4000,[::1]:4000";
    let layers = Layers::new().environment([variable("ASPEN_ADVERTISE", addresses)]).unwrap();
    let config = Config { advertise: layers.build().unwrap().advertise, ..valid() };
    let expected = ["10.0.0.1:4000", "[::1]:4000"].map(|address| address.parse().unwrap());
    assert_eq!(config.advertise.0, expected);
    config.validate().unwrap();
    let host = Layers::new().texts("flag", [("advertise", "aspen-0")]).unwrap_err().to_string();
    assert!(host.contains("`advertise`") && host.contains("10.0.0.1:4000"), "{host}");
    for nobody in ["0.0.0.0:4000", "10.0.0.1:0"] {
        let list = AddressList(vec![nobody.parse().unwrap()]);
        assert_eq!(refused(|config| config.advertise = list).0, "advertise");
    }
}

#[test]
fn timings_must_be_positive_and_in_order() {
    assert_eq!(refused(|config| config.heartbeat_ms = 0).0, "heartbeat_ms");
    assert_eq!(refused(|config| config.vote_timeout_ms = 0).0, "vote_timeout_ms");
    assert_eq!(refused(|config| config.append_timeout_ms = 0).0, "append_timeout_ms");
    assert_eq!(refused(|config| config.join_timeout_ms = 0).0, "join_timeout_ms");
    assert_eq!(refused(|config| config.history_ms = 0).0, "history_ms");
    assert_eq!(refused(|config| config.disk_check_ms = 0).0, "disk_check_ms");
    assert_eq!(refused(|config| config.drain_ms = 0).0, "drain_ms");
    assert_eq!(refused(|c| c.operations_in_flight_max = 0).0, "operations_in_flight_max");
    assert_eq!(refused(|c| c.operations_in_flight_max = usize::MAX).0, "operations_in_flight_max");
    assert_eq!(refused(|config| config.heartbeat_ms = 1_500).0, "heartbeat_ms");
    assert_eq!(refused(|config| config.election_ms_max = 1_500).0, "election_ms_min");
    assert_eq!(refused(|config| config.heartbeat_ms = 1_200).0, "election_ms_max");
}

#[test]
fn disk_limits_must_be_in_order() {
    assert_eq!(refused(|config| config.disk_refuse_percent = 101).0, "disk_refuse_percent");
    assert_eq!(refused(|config| config.disk_warn_percent = 95).0, "disk_warn_percent");
}

#[test]
fn unwise_values_warn() {
    let mut config = valid();
    config.heartbeat_ms = 600;
    config.listen = "127.0.0.1:8080".parse().unwrap();
    config.ops_listen = Some("127.0.0.1:26000".parse().unwrap());
    let warnings = config.validate().unwrap();
    assert_eq!(warnings.len(), 3, "{warnings:?}");
    assert!(warnings[0].contains("heartbeat_ms"), "{warnings:?}");
    assert!(warnings[1].contains("8080") && warnings[2].contains("26000"), "{warnings:?}");
}

#[test]
fn the_printed_configuration_gives_itself_again_without_the_cookie() {
    let advertise = AddressList(vec!["10.0.0.1:1".parse().unwrap(), "[::1]:2".parse().unwrap()]);
    let ops_listen = Some("127.0.0.1:1".parse().unwrap());
    let config = Config { ops_listen, advertise, ..valid() };
    let text = config.to_toml().unwrap();
    assert!(!text.contains("secret"), "{text}");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("printed.toml");
    std::fs::write(&file, &text).unwrap();
    let again = Layers::new().file(&file).unwrap().build().unwrap();
    assert_eq!(Config { cookie: config.cookie.clone(), ..again }, config);
    assert!(!format!("{config:?}").contains("secret"));
}

#[test]
fn every_setting_documents_itself_and_its_kind_fits() {
    // What is not set has no kind.
    let config = Config {
        shards: Some(1),
        replication: Some(3),
        ticket_operations_per_s_max: Some(1),
        ticket_bytes_per_s_max: Some(1),
        ..Config::default()
    };
    let table: toml::Table = config.to_toml().unwrap().parse().unwrap();
    for setting in SETTINGS {
        assert!(!setting.doc.trim().is_empty(), "{}", setting.name);
        let kind = match table.get(setting.name) {
            Some(toml::Value::Integer(_)) => Kind::Integer,
            Some(toml::Value::Boolean(_)) => Kind::Flag,
            Some(toml::Value::String(_)) if setting.name == "peer" => Kind::List,
            None if setting.name.ends_with("_urls") => Kind::List,
            _ => Kind::Text,
        };
        assert_eq!(kind, setting.kind, "{}", setting.name);
    }
}

#[test]
fn the_number_of_shards_and_replicas_has_limits() {
    let founding = |shards, replication| {
        Config { shards: Some(shards), replication: Some(replication), ..valid() }.founding()
    };
    for (shards, replication, named) in [
        (0, 3, "`shards`"),
        (257, 3, "SHARD_COUNT_MAX"),
        (1, 2, "`replication`"),
        (1, 7, "1, 3 or 5"),
    ] {
        let error = founding(shards, replication).unwrap_err().to_string();
        assert!(error.contains(named), "{error}");
    }
    let largest = founding(256, 5).unwrap();
    assert_eq!((largest.shards().get(), largest.replication()), (256, 5));
    let default = valid().founding().unwrap();
    assert_eq!((default.shards().get(), default.replication()), (1, 3));
}

#[test]
fn the_name_of_a_zone_has_limits() {
    for zone in [String::new(), "z".repeat(65)] {
        let error = Config { zone: Some(zone), ..valid() }.validate().unwrap_err().to_string();
        assert!(error.contains("ZONE_BYTES_MAX"), "{error}");
    }
}

#[test]
fn layers_and_a_builder_method_set_the_same_field() {
    let layers = Layers::new().environment([variable("ASPEN_UPGRADE_FINISH_AFTER_MS", "5")]);
    let layers = layers.unwrap().texts("flag", [("id", "3")]).unwrap();
    let config = layers.build().unwrap();
    assert_eq!(config, crate::NodeBuilder::new(3, "").upgrade_finish_after_ms(5).config);
    assert!(config.to_toml().unwrap().contains("\nupgrade_finish_after_ms = 5\n"));
    let bad = Layers::new().texts("flag", [("upgrade_finish_after_ms", "-1")]).unwrap_err();
    assert!(bad.to_string().contains("`upgrade_finish_after_ms`"), "{bad}");
}

fn from_file(content: &str) -> Result<Config, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    Layers::new().file(file.path()).and_then(Layers::build).map_err(|error| error.to_string())
}

#[test]
fn errors_in_a_file_do_not_show_secrets() {
    for (content, expected) in [
        ("id = 1\ncookie = my-s3cret-cookie\n", "line 2, column 10"),
        ("cookie = \"s3cret", "line 1"),
        ("cookie = \"a\"\ncookie = \"s3cret\"", "line 2"),
        ("cookie = 7531", "`cookie` cannot be used: it must be a string in quotes"),
        ("cookie = 75317531753175317531753175317531", "line 1, column 10: it must be a string"),
        ("join = [\"s3cret\"]", "`join` cannot be used"),
    ] {
        let error = from_file(content).unwrap_err();
        let (_, detail) = error.split_once(": ").unwrap();
        assert!(detail.contains(expected), "{error}");
        assert!(!detail.contains("s3cret") && !detail.contains("7531"), "{error}");
    }
    assert!(!from_file("join = 's3cret'").unwrap().to_toml().unwrap().contains("s3cret"));
    for name in ["relay_url", "lookup_pkarr", "otlp_url", "backup_to"] {
        let config = from_file(&format!("{name} = 'https://me:s3cret@host/v1?token=s3cret'"));
        let printed = config.unwrap().to_toml().unwrap();
        assert!(printed.contains("https://(redacted)@host/v1?(redacted)"), "{printed}");
    }
}

#[test]
fn lists_can_be_arrays_and_addresses_can_be_names() {
    let content = "advertise = ['node1:7400', '127.0.0.1:1']\npeer = []\nlisten = 'localhost:0'";
    let config = from_file(content).unwrap();
    assert_eq!(String::from(config.advertise.clone()), "127.0.0.1:1, node1:7400");
    assert!(config.peer.0.is_empty() && config.listen.ip().is_loopback());
    assert_eq!(from_file(&config.to_toml().unwrap()), Ok(config));
    assert!(from_file("advertise = [7400]").unwrap_err().contains("string in quotes"));
}

#[test]
fn a_server_follows_its_machine_unless_a_setting_sizes_it() {
    let sizes = |settings: &[(&str, &str)]| {
        let layers = Layers::new().texts("flag", settings.iter().copied()).unwrap();
        let Config { memory_bytes_max, head_bytes_max, .. } =
            layers.sized_for_machine().build().unwrap();
        let config = Config { memory_bytes_max, head_bytes_max, ..valid() };
        config.validate().map(|_| (memory_bytes_max, head_bytes_max))
    };
    assert_eq!(sizes(&[]).unwrap().0, super::machine_memory::default_budget(1).unwrap_or(0));
    assert_eq!(sizes(&[("head_bytes_max", "1048576")]).unwrap(), (0, 1 << 20));
    assert_eq!(sizes(&[("memory_bytes_max", "0")]).unwrap(), (0, 24 << 20));
    assert_eq!(sizes(&[("memory_bytes_max", "1073741824")]).unwrap(), (1 << 30, 48 << 20));
    let error = sizes(&[("memory_bytes_max", "512")]).unwrap_err().to_string();
    assert!(error.contains("memory_bytes_max") && error.contains("67108864"), "{error}");
}
