//! Imports of several files, their links, and stubs.

use std::collections::BTreeMap;

use model::Code;
use model::rules::Uuid;

use super::definition::NodeDefinition;
use super::tests::{acknowledging, caller, compiler, exported, problems, store};
use super::*;
use crate::fixtures::{catalog, chain_file, import_of, node_json};

/// The links of the first chain, the names of the other chains, and the expected targets.
type Case<'a> = (&'a [(&'a str, u8)], &'a [&'a str], &'a [&'a str]);

fn foreign(number: u8) -> String {
    Uuid([number; 16]).to_string()
}

/// Each node has a name, and the number of a foreign id.
fn calling(name: &str, nodes: &[(&str, u8)]) -> Value {
    let node = |(name, id): &(&str, u8)| node_json(name, "rule chain", json!({"ruleChainId": foreign(*id)}));
    chain_file(name, nodes.iter().map(node), &[])
}

/// Each link has a relation, and the number of a foreign id.
fn with_old_links(name: &str, links: &[(&str, u8)]) -> Value {
    let link = |(relation, id): &(&str, u8)| json!({"fromIndex": 0, "type": relation, "targetRuleChainId": {"id": foreign(*id)}});
    let mut file = acknowledging(name);
    file["metadata"]["ruleChainConnections"] = links.iter().map(link).collect();
    file
}

fn linked(file: &Value, links: &[(&str, &str)]) -> Result<Imported, Vec<Error>> {
    let links = BTreeMap::from_iter(links.iter().map(|(id, name)| ((*id).to_owned(), (*name).to_owned())));
    let catalog = catalog();
    compiler()
        .import(&file.to_string(), &Import { stubs_unsupported: true, links: &links, ..import_of(&catalog) })
}

/// The chains that the `rule chain` nodes of the first chain enter. `-` is a stub.
fn targets(imported: &Imported) -> Vec<&str> {
    let nodes = Definition::of_stored(&imported.chains[0]).unwrap().nodes;
    let links = nodes.iter().filter(|node| node.kind != "acknowledge");
    let name = |node: &NodeDefinition| {
        let id = node.config.get("ruleChainId")?.as_str()?.parse::<Uuid>().unwrap();
        Some(imported.chains.iter().find(|chain| chain.id == id).unwrap().name.as_str())
    };
    links.map(|node| name(node).unwrap_or("-")).collect()
}

fn together(first: Value, others: &[&str]) -> Imported {
    let files = [first].into_iter().chain(others.iter().map(|name| acknowledging(name)));
    linked(&files.collect(), &[]).unwrap()
}

#[test]
fn links_are_guessed_only_where_one_chain_fits_and_each_guess_is_a_warning() {
    let cases: [Case<'_>; 7] = [
        (&[("Pumps", 1), ("other name", 1)], &["Pumps", "Fans"], &["Pumps", "Pumps"]),
        (&[("go to pump_rule_chain", 1), ("fanAlarms", 2)], &["Fan alarm", "Pumps"], &["Pumps", "Fan alarm"]),
        (&[("RPC", 1), ("rpc_blue", 2)], &["RPC blue", "RPC red"], &["RPC red", "RPC blue"]),
        (&[("Doors", 1)], &["Front doors", "Back doors"], &["-"]),
        (&[("front", 1), ("door", 2)], &["Front door"], &["-", "-"]),
        (&[("Report", 1)], &["Inactivity"], &["-"]),
        (&[("main", 1), ("Rule chain", 2)], &["Other"], &["-", "-"]),
    ];
    for (nodes, others, expected) in cases {
        let imported = together(calling("main", nodes), others);
        assert_eq!(
            (targets(&imported), imported.warnings.len()),
            (expected.to_vec(), nodes.len()),
            "{nodes:?}"
        );
    }
}

#[test]
fn an_old_link_gets_the_chain_named_like_its_relation_or_the_only_one_left() {
    let cases: [Case<'_>; 4] = [
        (&[("Success", 1)], &["Alarms"], &["Alarms"]),
        (&[("Success", 1), ("True", 2)], &["Alarms"], &["-", "-"]),
        (&[("Generate Report", 1), ("Success", 2)], &["Alarms"], &["-", "Alarms"]),
        (&[("Pumps", 1), ("Success", 2)], &["Alarms", "Pumps"], &["Pumps", "Alarms"]),
    ];
    for (links, others, expected) in cases {
        assert_eq!(targets(&together(with_old_links("main", links), others)), expected, "{links:?}");
    }
    let nested = json!([with_old_links("inner", &[("Success", 1)]), caller("outer", "n", "inner")]);
    assert_eq!(targets(&linked(&nested, &[]).unwrap()), ["-"]);
    let mut other = acknowledging("Alarms");
    other["ruleChain"]["id"] = json!({"id": foreign(9)});
    assert_eq!(
        targets(&linked(&json!([with_old_links("main", &[("Success", 1)]), other]), &[]).unwrap()),
        ["-"]
    );
}

#[test]
fn a_mapping_comes_before_a_guess_and_must_name_a_chain() {
    let files =
        json!([calling("main", &[("a", 1), ("n", 2), ("b", 3)]), acknowledging("a"), acknowledging("b")]);
    let imported =
        linked(&files, &[(&foreign(1), "b"), ("n", "a"), (&foreign(3), ""), ("typo", "a")]).unwrap();
    assert_eq!(targets(&imported), ["b", "a", "-"]);
    let [unused, stub] = <[String; 2]>::try_from(imported.warnings).unwrap();
    assert!(
        unused.contains("typo matches no") && stub.contains("stub") && stub.contains(&foreign(3)),
        "{stub}"
    );

    let refused = linked(&files, &[("n", "missing")]).unwrap_err();
    assert!(refused[0].code() == Code::RuleNotExist && refused[0].message().contains("chain=missing"));
}

#[test]
fn a_stub_stays_one_when_its_export_is_saved_and_is_linked_with_its_target() {
    let mut catalog = catalog();
    let chain = store(&mut catalog, &calling("main", &[("b", 1)])).chains.remove(0);
    assert!(chain.calls.is_empty());
    store(&mut catalog, &acknowledging("b"));
    let file = exported(&catalog, &chain);
    assert_eq!(problems(&file, &import_of(&catalog))[0].0, Code::RuleNotExist);
    assert_eq!(store(&mut catalog, &file).chains, [chain]);
    assert_eq!(targets(&store(&mut catalog, &json!([file, acknowledging("b")]))), ["b"]);
}

#[test]
fn chains_may_enter_each_other_and_share_a_name() {
    let files =
        json!([caller("a", "n", "b"), caller("b", "n", "a"), acknowledging("b"), acknowledging("b (2)")]);
    let Imported { chains, warnings, .. } = linked(&files, &[]).unwrap();
    assert_eq!(Vec::from_iter(chains.iter().map(|chain| &*chain.name)), ["a", "b", "b (2)", "b (2) (2)"]);
    assert_eq!((&chains[0].calls, &chains[1].calls), (&vec![chains[1].id], &vec![chains[0].id]));
    assert!(
        warnings.len() == 2 && warnings[0].starts_with("in chain \"b (2)\": it is renamed"),
        "{warnings:?}"
    );
}

#[test]
fn the_root_is_the_outermost_chain_or_the_one_with_the_default_name() {
    let root = |files: Value| {
        let Imported { chains, root, .. } = linked(&files, &[]).unwrap();
        chains.into_iter().find(|chain| Some(chain.id) == root).map(|chain| chain.name)
    };
    assert_eq!(root(json!([acknowledging("b"), caller("a", "n", "b")])).unwrap(), "a");
    assert_eq!(
        root(json!([acknowledging("b"), acknowledging("Root Rule Chain")])).unwrap(),
        "Root Rule Chain"
    );
    assert_eq!(root(json!([acknowledging("b"), acknowledging("a")])), None);
}

#[test]
fn a_foreign_originator_is_mapped_or_makes_a_stub() {
    let config = json!({"originatorType": "ASSET", "originatorId": foreign(1)});
    let file = chain_file("a", [node_json("g", "generator", config)], &[]);
    let warning = linked(&file, &[]).unwrap().warnings.remove(0);
    assert!(warning.contains("makes no messages") && warning.contains("=DATABASE.TABLE"), "{warning}");
    assert_eq!(problems(&file, &import_of(&catalog()))[0].0, Code::NodeUnsupported);

    let Imported { chains, warnings, .. } = linked(&file, &[(&foreign(1), "plant.boiler")]).unwrap();
    let config = &exported(&catalog(), &chains[0])["metadata"]["nodes"][0]["configuration"];
    assert_eq!(
        (config, warnings),
        (&json!({"originatorType": "DEVICE", "originatorId": "plant.boiler"}), vec![])
    );
    assert_eq!(linked(&file, &[("g", "boiler")]).unwrap_err()[0].code(), Code::NodeConfig);
}

#[test]
fn what_only_the_old_server_had_is_a_warning() {
    let mut queued = node_json("later", "checkpoint", json!({}));
    queued["queueName"] = "Slow".into();
    let nodes = [
        json!({"name": "profile", "type": "org.thingsboard.rule.engine.profile.TbDeviceProfileNode"}),
        queued,
        node_json("by id", "checkpoint", json!({"queueId": foreign(1)})),
        node_json("mail", "to email", json!({"fromTemplate": "a@b", "toTemplate": ""})),
    ];
    let mut file = chain_file("a", nodes, &[(0, "Success", 1), (0, "Alarm Created", 2)]);
    file["ruleChain"]["type"] = "EDGE".into();
    let warnings = linked(&file, &[]).unwrap().warnings;
    let parts =
        ["toTemplate", "EDGE", "are not run", "by \"Alarm Created\"", "Slow; it uses Main", "queueId"];
    assert!(
        warnings.len() == parts.len() && warnings.iter().zip(parts).all(|(text, part)| text.contains(part)),
        "{warnings:?}"
    );
}

#[test]
fn metadata_alone_needs_a_name() {
    let (catalog, metadata) = (catalog(), acknowledging("a")["metadata"].take());
    assert!(problems(&metadata, &import_of(&catalog))[0].1.contains("name is required"));
    let import = |file: &Value| {
        compiler().import(&file.to_string(), &Import { name: Some("a"), ..import_of(&catalog) })
    };
    assert_eq!(import(&metadata).unwrap().chains, import(&acknowledging("a")).unwrap().chains);
}

#[test]
fn joining_names_the_file_that_is_no_chain() {
    let chain = format!("\u{feff}{}", acknowledging("a"));
    let joined =
        join_files(&[("a.json", chain.clone()), ("b.json", json!([acknowledging("b")]).to_string())]);
    assert_eq!(joined.unwrap(), json!([acknowledging("a"), acknowledging("b")]).to_string());
    for text in ["{", r#"{"title": "a dashboard"}"#] {
        let error = join_files(&[("a.json", chain.clone()), ("b.json", text.to_owned())]).unwrap_err();
        assert!(error.to_string().contains("in b.json"), "{error}");
    }
}
