use std::time::Duration;

use model::Code;
use pkcs8::pkcs5::pbes2::{Kdf, Pbkdf2Params, ScryptParams};
use serde_json::{Value, json};

use super::*;
use crate::delivery::Retry;
use crate::sink::testing::{Authority, closed_address, encrypted_pem};

const SECRET: &str = "hunter2";

/// Adds a URL unless there is one.
fn parse(mut configuration: Value) -> Result<Config> {
    let url = &mut configuration["clientConfiguration"]["restEndpointUrl"];
    if url.is_null() {
        *url = format!("https://{}/", closed_address()).into();
    }
    Config::parse(
        SinkType::Http,
        &SecretJson(configuration.to_string()),
        Input::default(),
        &Settings::default(),
    )
}

#[track_caller]
fn assert_refused(configuration: Value, expected: &str) {
    let Err(error) = parse(configuration) else { panic!("accepted; expected {expected}") };
    assert_eq!(error.code(), Code::IntegrationConfig);
    assert!(error.message().contains(expected), "{error}; expected {expected}");
    assert!(!format!("{error} {error:?}").contains(SECRET), "{error}");
}

#[test]
fn only_notifications_without_a_limit_on_retries_are_given_up_when_refused() {
    for (reads_alerts, retries, expected) in [(true, 0, true), (true, 5, false), (false, 0, false)] {
        // The defaults that every release stores for FROM ALERTS, apart from `retries`.
        let configuration = json!({"delivery": {"ackStrategy": "RETRY_ALL", "retries": retries},
            "clientConfiguration": {"restEndpointUrl": format!("http://{}/", closed_address())}});
        let (json, input) =
            (SecretJson(configuration.to_string()), Input { reads_alerts, ..Input::default() });
        let config = Config::parse(SinkType::Http, &json, input, &Settings::default()).unwrap();
        assert!(matches!(config.sink, SinkConfig::Http(http) if http.gives_up_refused == expected));
    }
}

#[test]
fn delivery_keys_override_the_settings() {
    let seconds = Duration::from_secs;
    let default = Delivery {
        retry: None,
        pack_timeout: Duration::from_secs(30),
        pack_messages_max: None,
        is_ordered: true,
        is_per_block: false,
    };
    assert_eq!(parse(json!({})).unwrap().delivery, default);
    let retried = parse(json!({"delivery": {"ackStrategy": "retry_all"}})).unwrap();
    assert_eq!(retried.delivery.retry, Some(Retry { retries: 5, pause: seconds(1), pause_max: seconds(30) }));
    let slow =
        parse(json!({"delivery": {"ackStrategy": "RETRY_ALL", "pauseBetweenRetriesSec": 60}})).unwrap();
    assert_eq!(slow.delivery.retry.unwrap().pause_max, seconds(60));
    let all =
        parse(json!({"delivery": {"ackStrategy": "RETRY_ALL", "retries": 0, "pauseBetweenRetriesSec": 3,
        "packProcessingTimeoutMs": 250, "ordering": "none", "granularity": "block", "from": "earliest",
        "pollIntervalMs": 10, "spread": true, "maxPauseBetweenRetriesSec": 4, "packMaxMessages": 7}}))
        .unwrap();
    let retry = Some(Retry { retries: 0, pause: seconds(3), pause_max: seconds(4) });
    let pack_timeout = Duration::from_millis(250);
    assert_eq!(
        all.delivery,
        Delivery { retry, pack_timeout, pack_messages_max: Some(7), is_ordered: false, is_per_block: true }
    );
    assert_eq!(all.warnings, [""; 0]);
}

#[test]
fn retries_without_a_strategy_that_retries_are_a_warning() {
    let config = parse(json!({"delivery": {"retries": 0}})).unwrap();
    assert_eq!(
        config.warnings,
        ["configuration.delivery.retries has no effect unless ackStrategy is RETRY_ALL"]
    );
}

#[test]
fn unknown_keys_and_variables_are_warnings() {
    let config = parse(json!({"extra": SECRET, "metadata": {"line": 7}, "clientConfiguration": {
        "payloadContentType": "JSON", "sendBinaryOnParseFailure": true, "unused": null,
        "headers": {"a": "${line} ${integrationName} ${lnie}"},
        "credentials": {"type": "anonymous", "password": SECRET}}}));
    assert_eq!(
        config.unwrap().warnings,
        [
            "configuration.clientConfiguration.credentials.password is an unknown key and has no effect",
            "configuration.clientConfiguration.headers.a uses ${lnie}, which is missing from metadata",
            "configuration.extra is an unknown key and has no effect",
        ]
    );
}

#[test]
fn bad_values_are_refused_naming_the_path() {
    assert_refused(json!({"delivery": SECRET}), "configuration.delivery must be an object");
    assert_refused(json!({"metadata": {"a": [SECRET]}}), "configuration.metadata.a ");
    for (key, value) in [
        ("retries", json!(-1)),
        ("retries", json!(1.5)),
        ("retries", json!(SECRET)),
        ("packProcessingTimeoutMs", json!(0)),
        ("pauseBetweenRetriesSec", json!(u64::MAX)),
        ("ackStrategy", json!(SECRET)),
        ("from", json!(1)),
        ("spread", json!(1)),
        ("packMaxMessages", json!(0)),
        ("maxPauseBetweenRetriesSec", json!(0)),
    ] {
        assert_refused(json!({"delivery": {key: value}}), &format!("configuration.delivery.{key} "));
    }
    for (client, path) in [
        (json!({"requestMethod": "TRACE"}), "requestMethod"),
        (json!({"readTimeoutMs": -1}), "readTimeoutMs"),
        (json!({"maxInMemoryBufferSizeInKb": 25_001}), "maxInMemoryBufferSizeInKb"),
        (json!({"sendOnlyMsgPayload": "yes"}), "sendOnlyMsgPayload"),
        (json!({"batchSize": 2, "requestMethod": "GET"}), "batchSize"),
        (json!({"batchSize": 2, "headers": {"a": "${table}"}}), "headers.a"),
        (json!({"headers": {"a b": "1"}}), "headers.a b"),
        (json!({"headers": {"a": format!("{SECRET}\r\nb: 1")}}), "headers.a"),
        (json!({"headers": {"a": format!("${{{SECRET}")}}), "headers.a"),
        (json!({"headers": {"Content-Length": 1}}), "headers.Content-Length"),
        (json!({"headers": {"Host": "$[site]"}}), "headers.Host"),
        (json!({"credentials": {"username": "a", "password": SECRET}}), "credentials.type"),
        (json!({"credentials": {"type": "basic", "password": SECRET}}), "credentials.username"),
        (json!({"credentials": {"type": "basic", "username": "a:b"}}), "credentials.username"),
        (json!({"credentials": {"type": "bearer", "token": format!("{SECRET}\n")}}), "credentials.token"),
        (
            json!({"credentials": {"type": "bearer", "token": "a"}, "headers": {"Authorization": SECRET}}),
            "credentials",
        ),
    ] {
        assert_refused(json!({"clientConfiguration": client}), &format!("clientConfiguration.{path} "));
    }
    let per_block =
        json!({"delivery": {"granularity": "block"}, "clientConfiguration": {"headers": {"a": "$[b]"}}});
    assert_refused(per_block, "granularity is block");
}

#[test]
fn an_mqtt_source_has_its_own_variables_and_no_blocks() {
    let parse = |mut configuration: Value| {
        configuration["clientConfiguration"]["restEndpointUrl"] =
            format!("http://{}/", closed_address()).into();
        let input = Input { filters: &["a/#".parse().unwrap()], ..Input::default() };
        Config::parse(SinkType::Http, &SecretJson(configuration.to_string()), input, &Settings::default())
    };
    let header = |text: &str, batch_size: u32| {
        parse(json!({"clientConfiguration": {"headers": {"a": text}, "batchSize": batch_size}}))
    };
    assert_eq!(header("${topic} ${topic[1]} ${clientId}", 1).unwrap().warnings, [""; 0]);
    assert_eq!(header("${table}", 1).unwrap().warnings.len(), 1);
    assert!(header("${topic}", 2).is_err() && header("${integrationName}", 2).is_ok());
    let error = parse(json!({"delivery": {"granularity": "block"}})).err().unwrap();
    assert!(error.message().contains("delivery.granularity must be row"), "{error}");
}

#[test]
fn bad_urls_are_refused_without_quoting_them() {
    let address = closed_address();
    for url in [
        String::new(),
        format!("{address}/{SECRET}"),
        format!("ftp://{address}/"),
        format!("${{db}}://{address}/"),
        "http://".to_owned(),
        "http://$[site]/".to_owned(),
        format!("http://{address}${{table}}"),
        format!("http://a:{SECRET}@127.0.0.1:0/"),
        format!("http://a:{SECRET}@127.0.0.1:65536/"),
        format!("http://{address}\\{SECRET}"),
        format!("http://{address}/a#{SECRET}"),
        format!("http://{address}/a/%2e./b"),
        format!("http://{address}/$[{SECRET}"),
    ] {
        assert_refused(
            json!({"clientConfiguration": {"restEndpointUrl": url}}),
            "clientConfiguration.restEndpointUrl ",
        );
    }
}

#[test]
fn bad_certificates_and_keys_are_refused() {
    let authority = Authority::new("ca");
    let (certificate, key) = authority.issue("client");
    let cert = certificate.pem();
    let encrypted = encrypted_pem(&key, "right", |_| {});
    let stating = |kdf: Kdf| encrypted_pem(&key, SECRET, |parameters| parameters.kdf = kdf);
    let pbkdf2 = Pbkdf2Params::hmac_sha256(50_000_000, &[1; 8]).unwrap();
    let scrypt = |cost_parameter| {
        let salt = pbkdf2.salt;
        stating(
            ScryptParams { salt, cost_parameter, block_size: 8, parallelization: 1, key_length: None }.into(),
        )
    };
    let unsupported = "privateKey uses an unsupported or too expensive encryption";
    let identity = |key: &str| json!({"cert": cert, "privateKey": key, "privateKeyPassword": SECRET});
    for (mut credentials, expected) in [
        (json!({"caCert": SECRET}), "caCert is not valid PEM"),
        (
            json!({"caCert": "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----"}),
            "caCert contains an invalid",
        ),
        (json!({"cert": cert}), "privateKey is required"),
        (json!({"privateKey": SECRET}), "cert is required"),
        (json!({"cert": cert, "privateKey": encrypted}), "privateKeyPassword is required"),
        (identity(SECRET), "privateKey is not valid PEM"),
        (identity(&authority.issue("other").1.serialize_pem()), "privateKey does not belong to cert"),
        (identity(&encrypted), "privateKeyPassword does not decrypt"),
        (identity("Proc-Type: 4,ENCRYPTED"), unsupported),
        (identity(&stating(pbkdf2.into())), unsupported),
        (identity(&scrypt(0)), unsupported),
        (identity(&scrypt(1 << 20)), unsupported),
    ] {
        credentials["type"] = "cert.PEM".into();
        assert_refused(
            json!({"clientConfiguration": {"credentials": credentials}}),
            &format!("credentials.{expected}"),
        );
    }
    let url = format!("http://{}/", closed_address());
    let plain = json!({"restEndpointUrl": url, "credentials": {"caCert": authority.pem()}});
    assert_refused(json!({"clientConfiguration": plain}), "must start with https://");
}
