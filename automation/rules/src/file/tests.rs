use std::sync::Arc;

use model::Code;
use model::rules::{ChainLevel, DEFAULT_CHAIN, DEFAULT_CHAIN_NAME, Uuid};

use super::*;
use crate::fixtures::{catalog, chain_file, import_of, node_json, types};

const FOREIGN: &str = "11111111-2222-3333-4444-555555555555";

pub(super) fn compiler() -> Compiler {
    Compiler::new(types())
}

pub(super) fn store(catalog: &mut RuleCatalog, file: &Value) -> Imported {
    let import = Import { stubs_unsupported: true, ..import_of(catalog) };
    let imported = compiler().import(&file.to_string(), &import).unwrap();
    catalog.chains.retain(|old| imported.chains.iter().all(|new| new.id != old.id));
    catalog.chains.extend(imported.chains.iter().cloned().map(Arc::new));
    imported
}

pub(super) fn problems(file: &Value, import: &Import<'_>) -> Vec<(Code, String)> {
    let problems = compiler().import(&file.to_string(), import).unwrap_err();
    problems.iter().map(|problem| (problem.code(), problem.message().to_owned())).collect()
}

pub(super) fn exported(catalog: &RuleCatalog, chain: &Chain) -> Value {
    serde_json::from_str(&compiler().export(chain, catalog).unwrap()).unwrap()
}

pub(super) fn caller(name: &str, node: &str, target: &str) -> Value {
    chain_file(name, [node_json(node, "rule chain", json!({"ruleChainId": target}))], &[])
}

pub(super) fn acknowledging(name: &str) -> Value {
    chain_file(name, [node_json("ack", "acknowledge", json!({}))], &[])
}

#[test]
fn the_default_chain_imports_without_warnings() {
    let imported = compiler().import(DEFAULT_CHAIN, &import_of(&catalog())).unwrap();
    assert_eq!((imported.chains[0].name.as_str(), imported.warnings), (DEFAULT_CHAIN_NAME, vec![]));
}

#[test]
fn an_import_gives_the_level_and_no_file_carries_it() {
    let catalog = catalog();
    let import = |file: &str, level| {
        compiler().import(file, &Import { level, ..import_of(&catalog) }).unwrap().chains.remove(0)
    };
    let marked = import(&acknowledging("a").to_string(), ChainLevel::Current);
    assert!(marked.document.0.contains(r#""tidemarkLevel":12"#), "the mark is stored, so it must not change");
    let unmarked = import(&marked.document.0, ChainLevel::Legacy);
    assert!(!unmarked.document.0.contains("tidemarkLevel"));
    assert_eq!([marked.level(), unmarked.level()], [ChainLevel::Current, ChainLevel::Legacy]);

    let exported = compiler().export(&unmarked, &catalog).unwrap();
    assert_eq!(compiler().export(&marked, &catalog).unwrap(), exported);
    assert_eq!(import(&exported, ChainLevel::Current).level(), ChainLevel::Current);
}

#[test]
fn the_three_shapes_give_the_same_chain() {
    let single = acknowledging("a");
    let (header, metadata) = (&single["ruleChain"], &single["metadata"]);
    let bulk = json!({"ruleChains": [header], "metadata": [metadata]});
    let versioned = json!({"entityType": "RULE_CHAIN", "entity": header, "metaData": metadata});
    let [single, bulk, versioned] =
        [&single, &bulk, &versioned].map(|file| store(&mut catalog(), file).chains);
    assert_eq!((&single, &single), (&bulk, &versioned));
}

#[test]
fn a_bulk_file_pairs_by_id_and_rewrites_its_references() {
    let (a, b) = (caller("a", "call", FOREIGN), acknowledging("b"));
    let tied = |file: &Value, id| {
        let mut metadata = file["metadata"].clone();
        metadata["ruleChainId"] = json!({"entityType": "RULE_CHAIN", "id": id});
        metadata
    };
    let mut file = json!({
        "ruleChains": [{"name": "b", "id": {"id": FOREIGN}}, {"name": "a", "id": {"id": "x"}, "root": true}],
        "metadata": [tied(&a, "x"), tied(&b, FOREIGN)],
    });
    let Imported { chains, root, .. } = store(&mut catalog(), &file);
    assert_eq!((&chains[1].calls, root), (&vec![chains[0].id], Some(chains[1].id)));
    assert!(chains[0].id != chains[1].id && !chains[1].document.0.contains(FOREIGN));

    file["metadata"][1]["ruleChainId"]["id"] = "y".into();
    assert!(problems(&file, &import_of(&catalog()))[0].1.contains("ruleChains[0].id"));
}

#[test]
fn a_target_is_found_by_id_by_name_by_its_old_id_or_by_the_name_of_the_node() {
    let mut catalog = catalog();
    let mut target = acknowledging("b");
    target["ruleChain"]["id"] = json!({"id": FOREIGN});
    let id = store(&mut catalog, &target).chains[0].id;
    let own_export = exported(&catalog, &catalog.chains[0]);
    store(&mut catalog, &own_export);
    let unknown = Uuid([9; 16]).to_string();
    for (node, key, warnings) in
        [("n", &*id.to_string(), 0), ("n", "b", 0), ("n", FOREIGN, 0), ("b", &unknown, 1)]
    {
        let imported = store(&mut catalog, &caller("a", node, key));
        assert_eq!((&imported.chains[0].calls, imported.warnings.len()), (&vec![id], warnings), "{key}");
    }
    let dangling = caller("a", "n", &unknown);
    assert_eq!(problems(&dangling, &import_of(&catalog))[0].0, Code::RuleNotExist);
    assert_eq!(compiler().check(&dangling.to_string(), &import_of(&catalog)).unwrap().warnings.len(), 1);
}

#[test]
fn old_chain_connections_become_nodes() {
    let mut catalog = catalog();
    let id = store(&mut catalog, &acknowledging("b")).chains[0].id;
    let mut file = acknowledging("a");
    file["metadata"]["connections"] = Value::Null;
    file["metadata"]["ruleChainConnections"] =
        json!([{"fromIndex": 0, "type": "Success", "targetRuleChainId": {"id": id.to_string()}}]);
    let chain = store(&mut catalog, &file).chains.remove(0);
    assert_eq!(chain.calls, [id]);
    let connections = &exported(&catalog, &chain)["metadata"]["connections"];
    assert_eq!(*connections, json!([{"fromIndex": 0, "toIndex": 1, "type": "Success"}]));
}

#[test]
fn all_problems_are_listed_with_their_places() {
    let mut queued = node_json("Later", "checkpoint", json!({}));
    queued["queueName"] = "Gone".into();
    let nodes = [
        node_json("Send SMS", "org.thingsboard.rule.engine.sms.TbSendSmsNode", json!({})),
        json!({"type": "acknowledge", "configuration": {}}),
        node_json("Hot", "script filter", json!({"scriptLang": "TBEL", "tbelScript": "\nreturn (1 +;"})),
        queued,
        node_json("Nowhere", "checkpoint", json!({})),
    ];
    let mut file = chain_file("a", nodes, &[(0, "Success", 5)]);
    file["ruleChain"]["type"] = "OTHER".into();
    let found = problems(&file, &import_of(&catalog()));
    let expected = [
        (Code::ChainFile, "ruleChain.type"),
        (Code::ChainFile, "metadata.nodes[1].name is required"),
        (Code::ChainFile, "metadata.connections[0].toIndex is 5"),
        (
            Code::NodeUnsupported,
            "rule node \"Send SMS\" (nodes[0], org.thingsboard.rule.engine.sms.TbSendSmsNode) is not supported",
        ),
        (Code::ScriptSyntax, "line 2"),
        (Code::RuleNotExist, "queueName=Gone"),
        (Code::NodeConfig, "\"Nowhere\" (nodes[4]"),
    ];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    for ((code, text), (expected_code, part)) in found.iter().zip(expected) {
        assert!(*code == expected_code && text.contains(part), "{text}");
    }
}

#[test]
fn files_of_no_known_shape_are_refused() {
    let deep = "[".repeat(100_000);
    for file in ["", "[]", "{}", "7", r#"{"ruleChain":{}}"#, r#"{"ruleChains":[],"metadata":[]}"#, &deep] {
        let problems = compiler().import(file, &import_of(&catalog())).unwrap_err();
        assert_eq!(problems[0].code(), Code::ChainFile, "{file:.20}");
    }
}

#[test]
fn the_list_of_problems_is_bounded() {
    let file = chain_file("a", (0..500).map(|_| node_json("n", "unknown", json!({}))), &[]);
    let found = problems(&file, &import_of(&catalog()));
    assert!(found.len() == 101 && found[100].1.contains("400 more problems"));
}

#[test]
fn an_existing_name_needs_overwrite_which_keeps_id_and_owner() {
    let mut catalog = catalog();
    let old = store(&mut catalog, &acknowledging("a")).chains.remove(0);
    let import = Import { user: "bob", now_ns: 5_000_000, ..import_of(&catalog) };
    assert_eq!(problems(&acknowledging("a"), &Import { overwrites: false, ..import })[0].0, Code::RuleExists);
    let renamed = Import { name: Some("a"), ..import };
    assert_eq!(compiler().import(&acknowledging("z").to_string(), &renamed).unwrap().chains, [old]);
}

#[test]
fn secrets_are_masked_on_export_and_kept_on_overwrite() {
    let mut catalog = catalog();
    let script = "return 'http://h/?token=' + msg.token;";
    let nodes = [
        node_json("out", "other.Broker", json!({"host": "a", "password": "hush"})),
        node_json("log", "log", json!({"scriptLang": "JS", "jsScript": script})),
    ];
    let stored = store(&mut catalog, &chain_file("a", nodes, &[])).chains.remove(0);
    let mut file = exported(&catalog, &stored);
    assert!(!file.to_string().contains("hush") && file.to_string().contains(script));
    assert_eq!(store(&mut catalog, &file).chains, [stored]);

    let stubs = Import { stubs_unsupported: true, ..import_of(&catalog) };
    let (code, text) = problems(&file, &Import { name: Some("copy"), ..stubs }).remove(0);
    assert!(code == Code::NodeConfig && text.contains("password"), "{text}");
    file["metadata"]["nodes"][0]["configuration"]["host"] = "b".into();
    assert_eq!(problems(&file, &Import { user: "bob", ..stubs })[0].0, Code::NoPrivilege);
}

#[test]
fn a_connection_that_no_message_can_follow_gets_a_warning() {
    let nodes = [node_json("if", "message type filter", json!({})), node_json("a", "acknowledge", json!({}))];
    let file = chain_file("a", nodes, &[(0, "true", 1), (0, "failure", 1), (0, "Success", 1)]);
    let [warning] = <[String; 1]>::try_from(store(&mut catalog(), &file).warnings).unwrap();
    assert!(warning.ends_with("by \"Success\"; use True, False or Failure"), "{warning}");
}

#[test]
fn an_unsupported_first_node_is_to_be_skipped() {
    let sms = node_json("s", "sms.TbSendSmsNode", json!({}));
    let mut file = chain_file("a", [sms, node_json("a", "acknowledge", json!({}))], &[(0, "Success", 1)]);
    let problems = compiler().import(&file.to_string(), &import_of(&catalog())).unwrap_err();
    assert!(problems[0].help().contains("firstNodeIndex"));
    assert!(store(&mut catalog(), &file).warnings[0].contains("firstNodeIndex"));
    file["metadata"]["firstNodeIndex"] = 1.into();
    assert!(!store(&mut catalog(), &file).warnings[0].contains("firstNodeIndex"));
}

/// `levels` arrays inside each other.
fn nested(levels: usize) -> Value {
    (1..levels).fold(json!([]), |inner, _| json!([inner]))
}

/// The configuration is the fifth level of the file.
fn with_nested_configuration(levels: usize) -> Value {
    chain_file("a", [node_json("ack", "acknowledge", json!({"x": nested(levels)}))], &[])
}

#[test]
fn a_chain_that_is_nested_too_deeply_is_refused() {
    let mut notes = acknowledging("a");
    notes["metadata"]["notes"] = nested(99);
    for (file, place) in [
        (with_nested_configuration(96), "nodes[0]"),
        (with_nested_configuration(122), "nodes[0]"),
        (notes, "the rule chain"),
    ] {
        let (code, text) = problems(&file, &import_of(&catalog())).remove(0);
        assert!(code == Code::RuleLimit && text.contains(place) && text.contains("depth_max=100"), "{text}");
    }
}

#[test]
fn the_deepest_chain_imports_from_its_bulk_export() {
    let mut catalog = catalog();
    let chain = store(&mut catalog, &with_nested_configuration(95)).chains.remove(0);
    let mut file = exported(&catalog, &chain);
    file["metadata"]["ruleChainId"] = file["ruleChain"]["id"].clone();
    let bulk = json!({"ruleChains": [file["ruleChain"]], "metadata": [file["metadata"]]});
    assert_eq!(store(&mut catalog, &bulk).chains, [chain]);
}

#[test]
fn a_stored_chain_loads_beyond_the_depth_limit() {
    let mut chain = store(&mut catalog(), &acknowledging("a")).chains.remove(0);
    chain.document.0 = with_nested_configuration(122).to_string();
    assert_eq!(compiler().node_ids(&chain).unwrap().len(), 1);
    assert!(compiler().export(&chain, &catalog()).is_ok());
}
