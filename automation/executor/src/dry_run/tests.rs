use model::rules::{ChainCompiler as _, ChainLevel, EntityType, Import, Message, POST_TELEMETRY, Route};
use serde_json::{Value, json};

use super::*;

/// Has no tables.
struct Empty;

#[async_trait]
impl Storage for Empty {
    async fn device(&self, _: &str, _: &str) -> Result<Option<Device>> {
        Ok(None)
    }

    async fn history(&self, _: &Originator, _: &HistoryQuery, _: i64) -> Result<Vec<Point>> {
        Ok(Vec::new())
    }
}

/// Runs readings of a table, a second and data through nodes that are connected in a row by Success.
async fn run(nodes: &[(&str, Value)], readings: &[(&str, i64, &str)]) -> Report {
    let link = |to: usize| json!({"fromIndex": to - 1, "toIndex": to, "type": "Success"});
    let connections = Vec::from_iter((1..nodes.len()).map(link));
    let nodes = Vec::from_iter(
        nodes.iter().map(|(kind, config)| json!({"type": kind, "name": kind, "configuration": config})),
    );
    let file = json!({"ruleChain": {"name": "a"}, "metadata": {"firstNodeIndex": 0, "nodes": nodes, "connections": connections}});
    run_file(&file, readings).await
}

async fn run_file(file: &Value, readings: &[(&str, i64, &str)]) -> Report {
    rules::serve_if_script_process(Some(
        "dry_run::tests::saved_attributes_are_read_back_and_failures_are_counted",
    ));
    let (catalog, settings) = (&RuleCatalog::default(), Settings::default());
    let import = Import {
        catalog,
        user: "u",
        name: None,
        overwrites: false,
        stubs_unsupported: false,
        links: &std::collections::BTreeMap::new(),
        level: ChainLevel::Current,
        now_ns: 0,
        seed: 0,
    };
    let imported = crate::compiler(&settings).import(&file.to_string(), &import).unwrap();
    let run = DryRun::new(imported.chains, imported.root.unwrap(), &settings, &Empty).unwrap();
    for &(table, second, data) in readings {
        let (database, name, stable) = ("d".into(), table.into(), "m".into());
        let message = Message {
            id: rules::Services::new_id(&run.memory),
            ts_ns: second * 1_000_000_000,
            kind: POST_TELEMETRY.into(),
            originator: Arc::new(Originator { entity: EntityType::Device, database, name, stable }),
            data: data.into(),
            metadata: model::rules::Metadata::default(),
            is_stored: true,
        };
        run.submit(Queued { message, route: Route::default() }).await.unwrap();
    }
    run.finish().await.unwrap()
}

fn inputs(report: &Report) -> Vec<u64> {
    report.nodes.iter().map(|(_, counts)| counts.messages).collect()
}

#[tokio::test(start_paused = true)]
async fn windows_follow_the_time_of_each_table() {
    let nodes = [
        ("deduplication", json!({"interval": 60, "strategy": "FIRST"})),
        ("delay", json!({"periodInSeconds": 3600})),
        ("checkpoint", json!({"queueName": "HighPriority"})),
        ("create alarm", json!({"alarmType": "Seen"})),
    ];
    let readings = [("a", 0, "{}"), ("a", 30, "{}"), ("a", 100, "{}"), ("b", 0, "{}"), ("b", 59, "{}")];
    let report = run(&nodes, &readings).await;
    assert_eq!((inputs(&report), report.failed), (vec![5, 3, 3, 3], 0));
    let mut tables = Vec::from_iter(report.alarms.iter().map(|alarm| alarm.originator.name.as_str()));
    tables.sort_unstable();
    assert_eq!((report.alarms_raised, tables), (2, vec!["a", "b"]));
}

#[tokio::test]
async fn saved_attributes_are_read_back_and_failures_are_counted() {
    let script = "return {msgType: 'POST_ATTRIBUTES_REQUEST'};";
    let nodes = [
        ("script transform", json!({"scriptLang": "JS", "jsScript": script})),
        ("save attributes", json!({"scope": "SERVER_SCOPE"})),
        ("originator attributes", json!({"serverAttributeNames": ["limit"]})),
    ];
    let report =
        run(&nodes, &[("a", 0, r#"{"limit":5}"#), ("a", 1, r#"{"x":1}"#), ("b", 2, r#"{"x":1}"#)]).await;
    assert_eq!((inputs(&report), report.failed), (vec![3, 3, 3], 1));
    assert_eq!(report.first_failure.unwrap().node, "originator attributes");
}

#[tokio::test]
async fn a_rule_chain_node_counts_the_relations_of_returns_and_loops() {
    let metadata = |kind: &str, name: &str, config: Value| {
        let node = json!({"type": kind, "name": name, "configuration": config});
        json!({"firstNodeIndex": 0, "nodes": [node]})
    };
    let readings = [("a", 0, "{}"), ("a", 1, "{}")];
    for (target, relation) in [("inner", "Checked"), ("outer", "Failure")] {
        let call = metadata("rule chain", "call", json!({"ruleChainId": target}));
        let output = metadata("output", "Checked", json!({}));
        let chains = json!([{"name": "outer", "root": true}, {"name": "inner"}]);
        let report = run_file(&json!({"ruleChains": chains, "metadata": [call, output]}), &readings).await;
        let (_, counts) = report.nodes.into_iter().find(|(node, _)| node.name == "call").unwrap();
        assert_eq!((counts.messages, Vec::from_iter(counts.relations)), (2, vec![(relation.to_owned(), 2)]));
    }
}
