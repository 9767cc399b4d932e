use std::assert_matches;

use model::Code;
use serde_json::{Value, json};

use crate::output::Output;
use crate::testing::{TestNode, TestServices, message};

fn js(kind: &str, script: &str) -> TestNode {
    TestNode::build(kind, json!({"scriptLang": "JS", "jsScript": script})).unwrap()
}

#[tokio::test]
async fn script_lang_chooses_the_script() {
    let both = |language: Value| json!({"scriptLang": language, "jsScript": "return true;", "tbelScript": "return false;"});
    for (config, expected) in [
        (both("JS".into()), "True"),
        (both("TBEL".into()), "False"),
        (both(Value::Null), "True"),
        (json!({"tbelScript": "false"}), "False"),
    ] {
        let node = TestNode::build("script filter", config).unwrap();
        assert_eq!(node.next(message("{}"), &TestServices::default()).await.0, expected);
        assert_eq!(node.warnings, [""; 0]);
    }
    for kind in ["script filter", "log"] {
        let error =
            TestNode::build(kind, json!({"scriptLang": "TBEL", "jsScript": "return true;"})).err().unwrap();
        assert_eq!(error.code(), Code::NodeConfig);
        assert!(error.message().contains("tbelScript is required"), "{error}");
    }
}

#[tokio::test]
async fn switch_leaves_by_each_relation_once() {
    let (node, services) = (js("switch", "return msg.to;"), TestServices::default());
    let output = node.process(message(r#"{"to":["b","a","b"]}"#), &services).await.unwrap();
    assert_matches!(output, Output::Switch(_, relations) if relations == ["a", "b"]);
    let output = node.process(message(r#"{"to":"a"}"#), &services).await.unwrap();
    assert_matches!(output, Output::Switch(_, relations) if relations == ["a"]);
    assert_matches!(node.process(message(r#"{"to":[]}"#), &services).await.unwrap(), Output::Done);
}

#[tokio::test]
async fn transform_makes_one_message_of_each_element() {
    let (node, services) =
        (js("script transform", "return msg.map(v => ({msg: {v}}));"), TestServices::default());
    let (relation, only) = node.next(message("[1]"), &services).await;
    assert_eq!((relation.as_str(), &*only.data, only.id), ("Success", r#"{"v":1}"#, message("").id));
    let Output::Split(parts) = node.process(message("[1,2]"), &services).await.unwrap() else { panic!() };
    assert_eq!(Vec::from_iter(parts.iter().map(|part| &*part.data)), [r#"{"v":1}"#, r#"{"v":2}"#]);
    assert_ne!(parts[0].id, parts[1].id);
    assert_eq!(node.process(message("[]"), &services).await.unwrap_err().code(), Code::ScriptFailed);
}

#[tokio::test]
async fn log_passes_the_message_on() {
    for node in [js("log", "msg.a = 2; return 'a=' + msg.a;"), TestNode::build("log", json!({})).unwrap()] {
        let passed = node.next(message(r#"{"a":1}"#), &TestServices::default()).await;
        assert_eq!(passed, ("Success".to_owned(), message(r#"{"a":1}"#)));
    }
}
