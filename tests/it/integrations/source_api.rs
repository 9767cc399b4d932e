//! Sources in the REST API and in `tidemark source`. They stay disabled, so they need no broker.

use serde_json::{Value, json};

use super::Fixture;
use super::rest::Api;

#[tokio::test]
async fn a_source_is_managed_over_rest_and_from_a_file() {
    let fixture = Fixture::start().await;
    let api = Api::of_root(&fixture);
    let client = json!({ "bootstrapServers": "127.0.0.1:1", "topics": ["readings"] });
    let into = json!({ "database": "d", "stable": "m", "table": "k_${key}", "allKeys": true });
    let new = json!({
        "name": "plant", "type": "KAFKA", "enabled": false, "configuration": { "clientConfiguration": client }, "into": into,
    });
    let id = api.ok("POST /api/source", &new)["id"].as_str().unwrap().to_owned();
    assert_eq!(api.ok(&format!("GET /api/source/{id}"), "")["into"]["table"], "k_${key}");
    assert_eq!(api.ok("GET /api/sources", "")["totalElements"], 1);
    assert_eq!(api.ok(&format!("GET /api/events/SOURCE/{id}/LC_EVENT"), "")["totalElements"], 1);
    api.refused(&format!("POST /api/source/{id}"), "", (400, "0x7107"));
    assert_eq!(api.ok("GET /api/integrations", "")["totalElements"], 0);
    for method in ["GET", "POST", "DELETE"] {
        api.refused(&format!("{method} /api/integration/{id}"), "", (404, "0x7105"));
    }

    let run = |args: &[&str]| {
        let output = fixture.server.run("source", args);
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let (exported, path) = (run(&["export", "plant"]), fixture.server.scratch().join("plant.json"));
    std::fs::write(&path, &exported).unwrap();
    api.ok(&format!("DELETE /api/source/{id}"), "");
    assert_eq!(run(&["create", "-f", path.to_str().unwrap()]), "created plant\n");
    assert_eq!(run(&["export", "plant"]), exported);
    assert_eq!(serde_json::from_str::<Value>(&run(&["list", "-o", "json"])).unwrap()["target"], "d.m");
    run(&["drop", "plant"]);
    assert_eq!(run(&["list", "-o", "json"]), "");
}
