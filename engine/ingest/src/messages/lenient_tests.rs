//! The lenient syntax of the device API.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value as Json, json};

use super::tests::shown;
use super::tolerant_json::{self, Syntax};
use super::{Rejections, json};

fn parse(payload: impl AsRef<[u8]>) -> (Option<Json>, Vec<String>) {
    let mut rejected = Rejections::default();
    (json::parse_lenient(payload.as_ref(), &mut rejected).ok(), shown(&rejected))
}

#[test]
fn what_thingsboard_accepts_is_read() {
    for (payload, expected) in [
        ("{temperature:25}", json!({"temperature": 25})),
        (r#"{'a':'x"y','it\'s':"\'"}"#, json!({"a": "x\"y", "it's": "'"})),
        (
            "{on:True,off:FALSE,none:Null,state:trueish}",
            json!({"on": true, "off": false, "none": null, "state": "trueish"}),
        ),
        ("{a=1;b=>2}", json!({"a": 1, "b": 2})),
        ("/* a */ {a:1, // b\n # c\r b/**/:2} // d", json!({"a": 1, "b": 2})),
        ("{a:[,1,;2,]}", json!({"a": [null, 1, null, 2, null]})),
        ("{\"a\":\"x\ny\t\\\nz\"}", json!({"a": "x\ny\t\nz"})),
        ("{a:05,b:-.5,c:+21.5,d:00}", json!({"a": 5, "b": -0.5, "c": 21.5, "d": 0})),
        (
            "{a:1.2.3,b:0x1F,c:5.,d:-,1:温度}",
            json!({"a": "1.2.3", "b": "0x1F", "c": "5.", "d": "-", "1": "温度"}),
        ),
        ("\u{feff})]}'\n[{t:NaN}]\0", json!([{"t": "NaN"}])),
    ] {
        assert_eq!(parse(payload), (Some(expected), vec![]), "{payload}");
    }
}

#[test]
fn a_value_that_a_repeated_key_replaces_is_rejected() {
    for (payload, expected, lost) in [
        (r#"{"fan":[1],"fan":[2]}"#, json!({"fan": [2]}), vec!["fan=[1]"]),
        ("{fan:[1],fan:[2]}", json!({"fan": [2]}), vec!["fan=[1]"]),
        (r#"[{"a":{"\\":":\"","v":1,"v":2}}]"#, json!([{"a": {"\\": ":\"", "v": 2}}]), vec!["a.v=1"]),
        (r#"{"v":null,"v":1,"v":1}"#, json!({"v": 1}), vec![]),
    ] {
        let (document, rejected) = parse(payload);
        assert_eq!(document, Some(expected), "{payload}");
        assert_eq!(rejected, lost, "{payload}");
    }
}

#[test]
fn a_bad_value_costs_only_itself() {
    let (document, rejected) = parse(b"{a:-Infinity,b:'\xb0C',c:'\\q',d:1}");
    assert_eq!(document.unwrap(), json!({"a": null, "b": null, "c": null, "d": 1}));
    assert_eq!(rejected, ["a=-Infinity", "b=\u{fffd}C", "c=\\q"]);
    assert_eq!(parse(r#"{"a":n/a,"b":1}"#), (Some(json!({"a": null, "b": 1})), vec!["a=n/a".into()]));

    let deep = format!("{}1{}", "{n=>[".repeat(5_000), ";']']}".repeat(5_000));
    let (document, rejected) = parse(format!("{{a:{deep},b:1}}"));
    assert_eq!((document.unwrap(), rejected), (json!({"a": null, "b": 1}), vec![format!("a={deep:.30}")]));
}

#[test]
fn what_thingsboard_refuses_gives_no_values() {
    for payload in
        ["", "on", "{a:1", "{a:1,}", "{a:}", "{a}", "{a:x y}", "{a:'x}", "{a:1/*}", "{a:1}{b:2}", "{a:12:30}"]
    {
        assert_eq!(parse(payload), (None, vec![]), "{payload}");
    }
}

fn pick<'a>(random: &mut StdRng, all: &[&'a str]) -> &'a str {
    all[random.random_range(0..all.len())]
}

/// Appends a random value in a random spelling, and returns it.
fn spell(random: &mut StdRng, depth: usize, out: &mut String) -> Json {
    out.push_str(pick(random, &["", "", " ", "/*],*/", "//'\n", "#}\r"]));
    let kind = if depth == 0 { random.random_range(0..2) } else { random.random_range(depth / 4 * 2..6) };
    let mut container = if kind == 0 { json!({}) } else { json!([]) };
    let value = match kind {
        0 | 1 => {
            out.push(['{', '['][kind]);
            for index in 0..random.random_range(0..4) {
                out.push_str(if index > 0 { pick(random, &[",", ";", " ,"]) } else { "" });
                if let Json::Array(items) = &mut container {
                    items.push(spell(random, depth + 1, out));
                } else {
                    let key = spell_text(random, &format!("k{index}"), out);
                    out.push_str(pick(random, &[":", "=", " =>"]));
                    container[key] = spell(random, depth + 1, out);
                }
            }
            out.push(['}', ']'][kind]);
            return container;
        }
        2 => return spell_text(random, "k", out).into(),
        3 => pick(random, &["true", "False", "NULL"]).to_owned(),
        _ => (f64::from(random.random_range(-9_999..9_999_i32)) / 8.0).to_string(),
    };
    out.push_str(&value);
    value.to_lowercase().parse().unwrap()
}

fn spell_text(random: &mut StdRng, start: &str, out: &mut String) -> String {
    let quote = pick(random, &["", "'", "\""]);
    let letters: &[&str] =
        if quote.is_empty() { &["k", "é", "-", "7", "'"] } else { &["k", "'", "\"", "\\", "\n", "#", "}"] };
    let rest = String::from_iter((0..random.random_range(0..4)).map(|_| pick(random, letters)));
    let escaped = if quote.is_empty() {
        rest.clone()
    } else {
        rest.replace('\\', "\\\\").replace(quote, &format!("\\{quote}"))
    };
    out.extend([quote, start, &escaped, quote]);
    format!("{start}{rest}")
}

#[test]
fn any_spelling_gives_the_same_document_and_damage_never_changes_what_strict_json_means() {
    let (mut random, mut strict_count) = (StdRng::seed_from_u64(1), 0);
    for _ in 0..5_000 {
        let mut text = String::new();
        let document = spell(&mut random, 0, &mut text);
        assert_eq!(parse(&text), (Some(document.clone()), vec![]), "{text}");
        for mut payload in [text.into_bytes(), document.to_string().into_bytes()] {
            let at = random.random_range(0..payload.len());
            let damage = random.random_range(0..4);
            match damage {
                0 => _ = payload.remove(at),
                1 => payload.insert(at, payload[random.random_range(0..payload.len())]),
                2 => payload[at] = random.random(),
                _ => payload.truncate(at),
            }
            let mut rejected = Rejections::default();
            let lenient = tolerant_json::parse(&payload, Syntax::Lenient, &mut rejected);
            assert!(damage < 3 || lenient.is_none(), "{}", String::from_utf8_lossy(&payload));
            if let Ok(strict @ (Json::Object(_) | Json::Array(_))) = serde_json::from_slice(&payload) {
                assert!(rejected.is_empty() || json::repeats_a_key(&payload, &strict));
                assert_eq!(lenient, Some(strict));
                strict_count += 1;
            }
        }
    }
    assert!(strict_count > 200, "{strict_count}");
}
