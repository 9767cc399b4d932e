use model::Code;
use model::mqtt::Message;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::*;
use crate::Settings;
use crate::item::Item;
use crate::item::testing::{event, published, reading};
use crate::sink_context::{Metadata, OpenContext};

fn renderer(is_missing_empty: bool) -> Renderer {
    let (settings, metadata) = (&Settings::default(), &Metadata::from([("line".into(), "7".into())]));
    let context = OpenContext::for_test("hook", settings, metadata);
    Renderer::new(is_missing_empty, &context)
}

fn render(text: &str, item: &Item, is_missing_empty: bool) -> Result<String> {
    renderer(is_missing_empty).scope(Some(item)).render(&"key", &Template::parse(text).unwrap())
}

fn body(content_type: &str, text: &str, item: &Item, is_missing_empty: bool) -> Result<String> {
    let template = BodyTemplate::new(Template::parse(text).unwrap(), content_type).unwrap();
    template.render(&"key", &renderer(is_missing_empty).scope(Some(item)))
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
fn paths_are_those_of_mappings() {
    let item = message(br#"{"reading": {"object.TempC_SHT": 4.5}, "rxInfo": [{"rssi": -57}]}"#);
    let text = r"$[reading.object.TempC_SHT] $[reading.object\.TempC_SHT] $[rxInfo.0.rssi]";
    assert_eq!(render(text, &item, false).unwrap(), "4.5 4.5 -57");
    assert_eq!(body("application/json", "[$[rxInfo.0]]", &item, false).unwrap(), r#"[{"rssi":-57}]"#);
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

#[test]
fn a_body_escapes_its_values_for_the_content_type() {
    let item = reading(Some("a&b=\"<ö>' +\n\u{1}"));
    for (content_type, text, expected) in [
        (
            "application/vnd.api+JSON; charset=utf-8",
            r#"{"t":"\"$[site]"}"#,
            r#"{"t":"\"a&b=\"<ö>' +\n\u0001"}"#,
        ),
        (
            "application/x-www-form-urlencoded",
            "t=$[site]&n=$[ts]",
            "t=a%26b%3D%22%3C%C3%B6%3E%27%20%2B%0A%01&n=1000",
        ),
        (
            "application/soap+xml",
            "<!-- ' --><a t='>${table}'>$[site]</a>",
            "<!-- ' --><a t='>d1'>a&amp;b=&quot;&lt;ö&gt;&#39; +&#10;\u{fffd}</a>",
        ),
        ("text/plain", "$[site]", "a&b=\"<ö>' +\n\u{1}"),
        ("text/csv", "a,b", "a,b"),
    ] {
        assert_eq!(body(content_type, text, &item, false).unwrap(), expected);
    }
}

#[test]
fn outside_a_json_string_a_value_keeps_its_type() {
    let json = |text, item: &Item, is_missing_empty| body("application/json", text, item, is_missing_empty);
    let rendered = json("[$[ts],$[site],${line},$[*],${*}]", &reading(Some("7")), false).unwrap();
    assert_eq!(rendered, r#"[1000,"7","7",{"ts":1000,"site":"7"},{"integrationName":"hook","line":"7"}]"#);
    assert_eq!(
        json("[$[a],$[b]]", &message(br#"{"a":{"x":[1]},"b":null}"#), false).unwrap(),
        r#"[{"x":[1]},null]"#
    );
    assert_eq!(json("[$[*]]", &message(b"1,2"), false).unwrap(), r#"["1,2"]"#);
    assert_eq!(json("[$[none]]", &reading(None), false).unwrap_err().code(), Code::TemplateField);
    assert_eq!(json(r#"[$[none],"$[site]"]"#, &reading(None), true).unwrap(), r#"[null,""]"#);
}

#[test]
fn a_body_in_which_a_value_could_change_the_structure_is_refused() {
    for (content_type, texts) in [
        (
            "application/json",
            &["{$[k]:1}", r#""\$[v]""#, r#""\u00$[v]""#, "[1$[v]]", "[$[a]$[b]]", "hello"][..],
        ),
        ("text/xml", &["<$[v]/>", "<a b=$[v]/>", "<a><![CDATA[>$[v]]]></a>", "<!-- > $[v] -->"][..]),
        ("text/csv", &["$[v]"][..]),
    ] {
        for text in texts {
            assert!(BodyTemplate::new(Template::parse(text).unwrap(), content_type).is_err(), "{text}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
    #[test]
    fn any_text_survives_a_json_body(site in r#"[\\"{}\[\],:$a1\x00\n ö]{0,12}"#) {
        let text = body("application/json", r#"{"a":"<$[site]>","b":$[site]}"#, &reading(Some(&site)), false).unwrap();
        prop_assert_eq!(text.parse::<serde_json::Value>().unwrap(), json!({"a": format!("<{site}>"), "b": site}));
    }

    #[test]
    fn text_without_placeholders_is_unchanged(text in r"[$\[\]{}.*aö]{0,12}") {
        if let Ok(template) = Template::parse(&text) {
            let rendered = render(&text, &reading(None), true).unwrap();
            prop_assert!(template.has_placeholders() || rendered == text);
        }
    }
}
