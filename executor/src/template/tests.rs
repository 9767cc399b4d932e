use model::Code;
use model::integration::IntegrationId;
use model::mqtt::Message;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::*;
use crate::Settings;
use crate::config::Metadata;
use crate::item::Item;
use crate::item::testing::{event, published, reading};
use crate::sink::OpenContext;

fn render(text: &str, item: &Item, is_missing_empty: bool) -> Result<String> {
    let (settings, metadata) = (&Settings::default(), &Metadata::from([("line".into(), "7".into())]));
    let context =
        OpenContext { id: IntegrationId([0; 16]), name: "hook", service_id: "e1", settings, metadata };
    Renderer::new(is_missing_empty, &context)
        .scope(Some(item))
        .render(&"key", &Template::parse(text).unwrap())
}

fn message(payload: &[u8]) -> Item {
    published(&Message {
        topic: "a//c".into(),
        payload: payload.into(),
        client_id: "c1".into(),
        ..Message::default()
    })
}

#[track_caller]
fn assert_missing(text: &str, item: &Item) {
    let error = render(text, item, false).unwrap_err();
    assert_eq!(error.code(), Code::TemplateField);
    assert!(error.message().ends_with(&format!("integration=hook template=key field={text}")), "{error}");
    assert_eq!(render(text, item, true).unwrap(), "");
}

#[test]
fn placeholders_take_the_origin_the_metadata_and_the_payload() {
    let text = "$5 ${topic} ${db} ${table} ${line} $[ts] $$[site] ${*} $[*]$";
    let expected = r#"$5 readings power d1 7 1000 $${db} {"integrationName":"hook","line":"7"} {"ts":1000,"site":"${db}"}$"#;
    assert_eq!(render(text, &reading(Some("${db}")), false).unwrap(), expected);
    let nested = event(&json!({"a": {"b": true}, "c.d": 1.5}));
    assert_eq!(render("$[a.b] $[c.d]", &nested, false).unwrap(), "true 1.5");
}

#[test]
fn an_mqtt_message_supplies_its_topic_client_and_json_fields() {
    let text = "${topic} ${topic[0]}-${topic[1]}-${topic[2]} ${clientId} ${line} $[t.v] $[*]";
    let expected = r#"a//c a--c c1 7 2.50 {"t": {"v": 2.50}}"#;
    assert_eq!(render(text, &message(br#"{"t": {"v": 2.50}}"#), false).unwrap(), expected);
    for text in ["${topic[3]}", "${table}", "${db}", "$[t]", "$[*]"] {
        assert_missing(text, &message(b"\xff"));
    }
}

#[test]
fn absent_null_and_compound_values_are_missing() {
    let item = event(&json!({"null": null, "object": {}, "array": [1]}));
    for text in ["$[absent]", "$[null]", "$[object]", "$[array]", "$[object.a]", "${table}", "${other}"] {
        assert_missing(text, &item);
    }
    assert_missing("$[site]", &reading(None));
}

#[test]
fn malformed_templates_and_long_results_are_refused() {
    for text in ["${a", "$[a}", "${}", "$[]"] {
        assert!(Template::parse(text).is_err(), "{text}");
    }
    let large = reading(Some(&"x".repeat(2 << 20)));
    assert_eq!(render("site=$[site]", &large, false).unwrap().len(), 5 + (2 << 20));
    let error = render("$[site]$[site]$[site]", &large, false).unwrap_err();
    assert!(error.message().contains("is too long"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn text_without_placeholders_is_unchanged(text in r"[$\[\]{}.*aö]{0,12}") {
        if let Ok(template) = Template::parse(&text) {
            let rendered = render(&text, &reading(None), true).unwrap();
            prop_assert!(template.has_placeholders() || rendered == text);
        }
    }
}
