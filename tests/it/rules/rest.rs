//! The REST API of queues and rule chains.

use serde_json::{Value, json};

use super::catalog::await_posted;
use super::{Chain, Fixture};
use crate::integrations::receiver::Receiver;
use crate::integrations::rest::{Api, ROOT, http};

/// The user `ann` with the password `Secret-1`.
const ANN: &str = "Basic YW5uOlNlY3JldC0x";

fn path(prefix: &str, entity: &Value) -> String {
    format!("{prefix}/{}", entity["id"]["id"].as_str().unwrap())
}

fn names(page: &Value) -> Vec<&str> {
    page["data"].as_array().unwrap().iter().map(|entity| entity["name"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn a_queue_is_created_changed_and_deleted() {
    let fixture = Fixture::start().await;
    let api = Api::of_root(&fixture);
    let page = api.ok("GET /api/queues?pageSize=2&sortProperty=name", "");
    assert_eq!((names(&page), &page["hasNext"]), (vec!["HighPriority", "Main"], &json!(true)));
    assert_eq!(page["data"][0]["processingStrategy"]["retries"], 0);
    api.refused(&path("DELETE /api/queues", &page["data"][1]), "", (400, "0x7128"));

    let body = json!({"name": "Slow", "additionalInfo": null, "submitStrategy": {"type": "SEQUENTIAL", "batchSize": 0}});
    let mut queue = api.ok("POST /api/queues", &body);
    assert_eq!((&queue["topic"], &queue["partitions"]), (&json!("tb_rule_engine.slow"), &json!(10)));
    api.refused("POST /api/queues", &body, (400, "0x7128"));
    queue["processingStrategy"]["retries"] = 9.into();
    assert_eq!(api.ok("POST /api/queues", &queue), queue);
    assert_eq!(api.ok(&path("GET /api/queues", &queue), ""), queue);
    for (key, value) in [("name", json!("Other")), ("topic", json!("other")), ("partitions", json!(-1))] {
        let mut changed = queue.clone();
        changed[key] = value;
        assert!(api.refused("POST /api/queues", changed, (400, "0x712a")).contains(key));
    }
    api.refused("POST /api/queues", "[]", (400, "0x712a"));

    fixture.run("ALTER QUEUE Slow BIND TOPIC readings").await;
    let metrics = http(api.address, ROOT, "GET /metrics", "").1;
    assert!(metrics.contains(r#"tidemark_queue_lag_versions{queue="Slow""#), "{metrics}");
    api.ok(&path("DELETE /api/queues", &queue), "");
    api.refused(&path("GET /api/queues", &queue), "", (404, "0x7127"));
}

#[tokio::test]
async fn a_chain_is_built_renamed_exported_and_kept_from_other_users() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let root = Api::of_root(&fixture);
    let ann = Api { authorization: ANN, ..root };
    fixture.run("CREATE USER ann PASS 'Secret-1'").await;
    let script = json!({"script": "return msg.v > 1;", "scriptType": "filter", "msg": "{\"v\":2}", "metadata": {}, "msgType": "X"});
    ann.refused("POST /api/ruleChain", json!({"name": "hook"}), (403, "0x0303"));
    ann.refused("POST /api/ruleChain/testScript", &script, (403, "0x0303"));
    fixture.run("GRANT CREATE INTEGRATION TO ann").await;
    assert_eq!(ann.ok("POST /api/ruleChain/testScript?scriptLang=JS", &script)["output"], "true");

    let mut chain = ann.ok("POST /api/ruleChain", json!({"name": "hook"}));
    let url = format!("{}?token=hush", receiver.url());
    let mut metadata = Chain::new("hook").post("Post", &url).json()["metadata"].clone();
    metadata["ruleChainId"] = chain["id"].clone();
    let masked = ann.ok("POST /api/ruleChain/metadata", &metadata);
    assert!(masked.to_string().contains("token=***"), "{masked}");
    assert_eq!(ann.ok("POST /api/ruleChain/metadata", &masked), masked);
    chain["name"] = "Default".into();
    ann.refused("POST /api/ruleChain", &chain, (400, "0x7128"));
    chain["name"] = "renamed".into();
    assert_eq!(ann.ok("POST /api/ruleChain", &chain), chain);
    let own = path("/api/ruleChain", &chain);
    assert_eq!(ann.ok(&format!("GET {own}/metadata"), ""), masked);

    // The secret has outlasted both saves.
    ann.refused(&format!("POST {own}/root"), "", (403, "0x0303"));
    assert_eq!(root.ok(&format!("POST {own}/root"), "")["root"], true);
    fixture.run("GRANT SUBSCRIBE ON readings TO ann").await;
    fixture.run("ALTER QUEUE Main SET ('packProcessingTimeout' = 60000)").await;
    fixture.run("ALTER QUEUE Main BIND TOPIC readings").await;
    fixture.write(0..1).await;
    await_posted(&receiver, 1).await;
    assert!(receiver.requests()[0].target.contains("token=hush"));

    let default = root.ok("GET /api/ruleChains?textSearch=default", "")["data"][0].clone();
    let foreign = path("/api/ruleChain", &default);
    assert_eq!(names(&ann.ok("GET /api/ruleChains", "")), ["renamed"]);
    for request in [format!("GET {foreign}"), format!("GET {foreign}/metadata"), format!("DELETE {foreign}")]
    {
        ann.refused(&request, "", (404, "0x7127"));
    }
    ann.refused("POST /api/ruleChains/import?overwrite=true", Chain::new("Default").json(), (400, "0x7128"));
    let caller = Chain::new("caller").node(
        "In",
        "flow.TbRuleChainInputNode",
        json!({"ruleChainId": default["id"]["id"]}),
    );
    assert_ne!(http(ann.address, ANN, "POST /api/ruleChains/import", &caller.json().to_string()).0, 200);
    assert_eq!(fixture.error("DROP USER ann").await.code(), client::Code::RuleExists);

    let all = root.ok("GET /api/ruleChains/export", "");
    assert!(!all.to_string().contains("hush") && !fixture.server.log().contains("hush"));
    assert_eq!(root.ok("GET /api/ruleChains/export?limit=1", "")["metadata"].as_array().unwrap().len(), 1);
    root.refused("POST /api/ruleChains/import", &all, (400, "0x7128"));
    let imported = root.ok("POST /api/ruleChains/import?overwrite=true", &all);
    assert_eq!((&imported[1]["ruleChainId"], &imported[1]["updated"]), (&chain["id"], &json!(true)));
    assert_eq!(root.ok("GET /api/ruleChains/export", ""), all);

    ann.refused(&format!("DELETE {own}"), "", (400, "0x7128"));
    root.ok(&format!("POST {foreign}/root"), "");
    ann.ok(&format!("DELETE {own}"), "");
    fixture.run("DROP USER ann").await;
}

#[tokio::test]
async fn a_change_with_an_unknown_parameter_is_refused() {
    let fixture = Fixture::start().await;
    let api = Api::of_root(&fixture);
    // ThingsBoard's clients send `serviceType` and `updateRelated`.
    let queue = api.ok("POST /api/queues?serviceType=TB_RULE_ENGINE", json!({"name": "Slow"}));
    let chain = api.ok("POST /api/ruleChain", json!({"name": "c"}));
    let metadata = json!({"ruleChainId": chain["id"], "nodes": []});
    api.ok("POST /api/ruleChain/metadata?updateRelated=true", &metadata);

    let (own, none) = (path("/api/ruleChain", &chain), "takes no parameters");
    for (request, body, known) in [
        ("POST /api/ruleChains/import".to_owned(), Chain::new("new").json().to_string(), "overwrite, root"),
        ("POST /api/ruleChain".to_owned(), json!({"name": "new"}).to_string(), none),
        ("POST /api/ruleChain/metadata".to_owned(), metadata.to_string(), "unsupported"),
        (format!("POST {own}/root"), String::new(), "queue"),
        (format!("DELETE {own}"), String::new(), none),
        ("POST /api/queues".to_owned(), json!({"name": "New"}).to_string(), "serviceType"),
        (path("DELETE /api/queues", &queue), String::new(), none),
    ] {
        let message = api.refused(&format!("{request}?overwrit=true"), body, (400, "0x0118"));
        assert!(message.contains("parameter overwrit") && message.contains(known), "{request}: {message}");
    }
    assert_eq!(names(&api.ok("GET /api/ruleChains?sortProperty=name&other=1", "")), ["Default", "c"]);
    assert_eq!(api.ok(&format!("GET {own}"), "")["root"], false);
    assert_eq!(api.ok(&path("GET /api/queues", &queue), ""), queue);
}
