//! The enrichment and action nodes against real tables.

use serde_json::{Value, json};

use super::{Chain, Fixture, Session};
use crate::support::{connect, wait_for};

const T0: i64 = 1_700_000_000_000;
const SAVE: &str = "telemetry.TbMsgTimeseriesNode";

impl Session {
    /// Waits until the column `text` of the rows of `sql` is `expected`. It fails until the chain has added its columns.
    async fn await_texts(&self, sql: &str, expected: &[&str]) {
        wait_for(&format!("{sql} gives {expected:?}"), || async {
            self.0.sql(sql).await.is_ok() && self.column::<String>(sql, "text").await == expected
        })
        .await;
    }
}

/// Sends the message to the table `d.out` with this data, which is a JavaScript expression.
fn report(chain: Chain, name: &str, data: &str) -> Chain {
    let (redirect, save) = (format!("{name} redirect"), format!("{name} save"));
    let target = json!({"originatorSource": "ENTITY", "entityType": "DEVICE", "entityNamePattern": "out"});
    chain
        .script(name, "transform.TbTransformMsgNode", &format!("return {{msg: {{text: {data}}}}};"))
        .node(&redirect, "transform.TbChangeOriginatorNode", target)
        .node(&save, SAVE, json!({}))
        .link(name, "Success", &redirect)
        .link(&redirect, "Success", &save)
}

async fn start() -> Fixture {
    let fixture = Fixture::start().await;
    fixture.run("CREATE TABLE d.out (ts TIMESTAMP, text VARCHAR(200))").await;
    fixture
}

#[tokio::test]
async fn delta_continues_from_the_stored_reading_after_a_restart() {
    let mut fixture = start().await;
    let config = json!({"inputValueKey": "v", "addPeriodBetweenMsgs": true});
    let chain = Chain::new("deltas").node("delta", "metadata.CalculateDeltaNode", config);
    let chain =
        report(chain, "good", "`${msg.delta} in ${msg.periodInMs} ms`").link("delta", "Success", "good");
    let chain = report(chain, "bad", "metadata.error.includes('negative') ? 'reset' : metadata.error");
    let insert = |rows: &[(i64, i32)]| {
        let rows = rows.iter().map(|(ms, v)| format!(" ({}, {v})", T0 + ms));
        format!("INSERT INTO d.t0 (ts, v) VALUES{}", String::from_iter(rows))
    };
    let sql = "SELECT text FROM d.out ORDER BY ts";

    // The table holds later readings while the first ones are processed.
    fixture.run(&insert(&[(0, 10), (1_000, 15), (3_000, 22)])).await;
    fixture.create_queue("q", "", &chain.link("delta", "Failure", "bad")).await;
    let mut expected = vec!["0 in 0 ms", "5 in 1000 ms", "7 in 2000 ms"];
    fixture.await_texts(sql, &expected).await;

    fixture.drain("q").await;
    fixture.server.kill();
    fixture.server.start_again();
    fixture.session = Session(connect(&fixture.server).await);
    fixture.run(&insert(&[(3_500, 30), (4_000, 2), (4_250, 3)])).await;
    expected.extend(["8 in 500 ms", "reset", "1 in 250 ms"]);
    fixture.await_texts(sql, &expected).await;
}

#[tokio::test]
async fn enrichment_reads_tags_and_rows() {
    let fixture = start().await;
    fixture.run("ALTER STABLE d.m ADD TAG ss_zone NCHAR(16)").await;
    fixture.run("ALTER TABLE d.t3 SET TAG ss_zone = 'roof'").await;
    fixture.run("ALTER TABLE d.t3 COMMENT 'fan'").await;
    fixture.run(&format!("INSERT INTO d.t3 VALUES ({T0}, 4, 'north') ({}, 8, NULL)", T0 + 10)).await;
    let attributes = json!({"clientAttributeNames": ["g"], "serverAttributeNames": ["zone"], "latestTsKeyNames": ["site"]});
    let range = |aggregation: &str| {
        json!({
            "latestTsKeyNames": ["v"], "fetchMode": "ALL", "aggregation": aggregation, "useMetadataIntervalPatterns": true,
            "startIntervalPattern": T0.to_string(), "endIntervalPattern": "${ts}",
        })
    };
    let rename = json!({"renameIn": "METADATA", "renameKeysMapping": {"v": "count"}});
    let chain = Chain::new("enrich")
        .node("tags", "metadata.TbGetAttributesNode", attributes)
        .node("fields", "metadata.TbGetOriginatorFieldsNode", json!({"dataMapping": {"label": "label"}}))
        .node("count", "metadata.TbGetTelemetryNode", range("COUNT"))
        .node("rename", "transform.TbRenameKeysNode", rename)
        .node("rows", "metadata.TbGetTelemetryNode", range("NONE"));
    let text = "[metadata.cs_g, metadata.ss_zone, metadata.site, metadata.label, metadata.v, \
                JSON.parse(metadata.count || '[{\"value\": 0}]')[0].value].join()";
    let steps = ["tags", "fields", "count", "rename", "rows", "report"];
    let chain = steps
        .windows(2)
        .fold(report(chain, "report", text), |chain, pair| chain.link(pair[0], "Success", pair[1]));
    fixture.create_queue("q", "", &chain).await;
    let second = format!(r#"3,roof,north,fan,[{{"ts":{T0},"value":4}}],1"#);
    fixture.await_texts("SELECT text FROM d.out ORDER BY ts", &["3,roof,north,fan,,0", &second]).await;
}

#[tokio::test]
async fn actions_write_tags_and_columns() {
    let fixture = start().await;
    let math = |function: &str, result: Value| {
        let total = json!({"name": "total", "type": "ATTRIBUTE", "key": "total", "defaultValue": 0});
        let arguments = json!([{"name": "v", "type": "MESSAGE_BODY", "key": "v"}, total]);
        json!({"operation": "CUSTOM", "customFunction": function, "arguments": arguments, "result": result})
    };
    let fence = json!({
        "latitudeKeyName": "v", "longitudeKeyName": "v",
        "fetchPerimeterInfoFromMessageMetadata": false, "polygonsDefinition": "[[9.5,9.5],[90,90]]",
    });
    let to_attributes = "return {msg: {entered: 'at ' + msg.v}, msgType: 'POST_ATTRIBUTES_REQUEST'};";
    let chain = Chain::new("act")
        .node("sum", "math.TbMathNode", math("total + v", json!({"type": "ATTRIBUTE", "key": "total"})))
        .node("double", "math.TbMathNode", math("2v", json!({"type": "TIME_SERIES", "key": "twice"})))
        .node("fence", "geo.TbGpsGeofencingActionNode", fence)
        .script("note", "transform.TbTransformMsgNode", to_attributes)
        .node("save", "telemetry.TbMsgAttributesNode", json!({"scope": "SHARED_SCOPE"}))
        .node(
            "delete",
            "telemetry.TbMsgDeleteAttributesNode",
            json!({"scope": "CLIENT_SCOPE", "keys": ["g"]}),
        )
        .link("sum", "Success", "double")
        .link("double", "Success", "fence")
        .link("fence", "Entered", "note")
        .link("note", "Success", "save")
        .link("save", "Success", "delete");
    let rows = String::from_iter((1..=20).map(|v| format!(" ({}, {v})", T0 + v)));
    fixture.run(&format!("INSERT INTO d.t1 (ts, v) VALUES{rows}")).await;
    fixture.create_queue("q", "", &chain).await;

    let sql = "SELECT shared_entered AS text FROM d.t1 WHERE v = 20 AND twice = 40 AND ss_total = 210 AND g IS NULL";
    fixture.await_texts(sql, &["at 10"]).await;
    fixture.drain("q").await;
    assert_eq!(fixture.column::<i64>("SELECT COUNT(*) AS n FROM d.t1 WHERE twice = 2 * v", "n").await, [20]);
    assert_eq!(fixture.column::<f64>("SELECT ss_total FROM d.t1 LIMIT 1", "ss_total").await, [210.0]);
}
