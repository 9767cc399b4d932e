//! Importing and exporting files with `tidemark chain`.

use serde_json::{Value, json};

use super::cli::{chain, ok, with_file};
use super::{Chain, Fixture};
use crate::integrations::receiver::Receiver;

#[tokio::test]
async fn a_bad_file_lists_all_problems_and_stores_nothing() {
    let fixture = Fixture::start().await;
    let server = &fixture.server;
    let unsupported = Chain::new("Texts").node("Send SMS", "sms.TbSendSmsNode", json!({}));
    let bad = unsupported
        .clone()
        .node("wait", "delay.TbMsgDelayNode", json!({"periodInSeconds": "soon"}))
        .node("hot?", "filter.TbJsFilterNode", json!({"scriptLang": "TBEL", "tbelScript": "return (1 +;"}));
    for command in ["import", "validate"] {
        let (status, _, stderr) =
            with_file(server, command, bad.json().to_string(), &["--unsupported", "error"]);
        let problems = Vec::from_iter(stderr.lines().filter(|line| line.starts_with("error[")));
        assert_eq!((status, problems.len()), (1, 3), "{stderr}");
        let first = "error[0x7121]: rule node \"Send SMS\" (nodes[0], org.thingsboard.rule.engine.sms.TbSendSmsNode) is not";
        assert!(problems[0].starts_with(first) && problems[0].contains("--unsupported stub"), "{stderr}");
        assert!(problems[1].contains("0x7122") && problems[1].contains("periodInSeconds"), "{stderr}");
        assert!(problems[2].contains("0x7123") && problems[2].contains("line 1, column"), "{stderr}");
    }
    assert!(!ok(server, &["list"]).contains("Texts"));

    let (status, stdout, stderr) = with_file(server, "import", unsupported.json().to_string(), &[]);
    assert!(status == 0 && stdout == "imported Texts\n" && stderr.starts_with("warning: "), "{stderr}");
}

#[tokio::test]
async fn files_are_linked_and_a_root_chain_that_starts_with_a_device_profile_works() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let server = &fixture.server;
    let id = |n: u8| format!("00000000-0000-4000-8000-00000000000{n}");
    let enter =
        |chain: Chain, name, n| chain.node(name, "flow.TbRuleChainInputNode", json!({"ruleChainId": id(n)}));
    let root = Chain::new("Root").node("profile", "profile.TbDeviceProfileNode", json!({}));
    let root = enter(enter(root, "lost", 1), "to middle", 2).link("profile", "Success", "lost").link(
        "lost",
        "Failure",
        "to middle",
    );
    let chains =
        [Chain::new("Hook").post("post", &receiver.url()), enter(Chain::new("Middle"), "last", 3), root];
    let paths = chains.map(|chain| {
        let file = chain.json();
        let path = server.scratch().join(file["ruleChain"]["name"].as_str().unwrap());
        std::fs::write(&path, file.to_string()).unwrap();
        path.to_str().unwrap().to_owned()
    });
    fixture.create_queue("q", "", &Chain::new("Old")).await;
    let link = format!("{}=Hook", id(3));
    let args = ["import", &paths[0], &paths[1], &paths[2], "--link", &link, "--root", "--queue", "q"];
    let (status, stdout, stderr) = chain(server, &args);
    assert_eq!((status, stdout.as_str()), (0, "imported Hook\nimported Middle\nimported Root\n"), "{stderr}");
    let parts = ["it is a stub", "enters the chain \"Middle\"", "are not run"];
    assert!(stderr.lines().count() == 3 && parts.iter().all(|part| stderr.contains(part)), "{stderr}");
    fixture.write(0..1).await;
    fixture.await_queue("q", "successful", 1).await;
    assert_eq!(receiver.accepted().len(), 1);
}

#[tokio::test]
async fn an_export_imports_as_the_same_chain() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let (server, name) = (&fixture.server, r#"Ann's "größe" \ chain"#);
    let export = |name: &str| {
        let mut file: Value = serde_json::from_str(&ok(server, &["export", name])).unwrap();
        (file["ruleChain"]["id"].take(), file)
    };
    ok(server, &["import", super::cli::ROOM_LIMITS, "--name", name]);
    let (text, (first_id, first)) = (ok(server, &["export", name]), export(name));
    ok(server, &["drop", name]);
    assert!(chain(server, &["export", name]).2.contains("0x7127"));
    // As Windows PowerShell redirects it.
    let utf16 = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = Vec::from_iter(utf16.encode_utf16().flat_map(u16::to_le_bytes));
    assert_eq!(with_file(server, "import", utf16, &[]), (0, format!("imported {name}\n"), String::new()));
    let (second_id, second) = export(name);
    assert!(first == second && first_id != second_id, "{first}\n{second}");

    assert!(with_file(server, "import", &text, &[]).2.contains("0x7128"));
    ok(server, &["set-root", name]);
    assert_eq!(with_file(server, "import", &text, &["--overwrite"]).0, 0);
    let (id, file) = export(name);
    assert_eq!((id, &file["ruleChain"]["root"]), (second_id, &json!(true)));

    // A masked secret still reaches the receiver after an overwrite.
    let call = json!({"restEndpointUrlPattern": receiver.url(), "headers": {"Authorization": "hush"}});
    fixture.create_queue("q", "", &Chain::new("Hook").node("post", "rest.TbRestApiCallNode", call)).await;
    let masked = ok(server, &["export", "Hook"]);
    assert!(!masked.contains("hush"), "{masked}");
    assert_eq!(with_file(server, "import", &masked, &["--overwrite"]).0, 0);
    fixture.write(0..1).await;
    fixture.await_queue("q", "successful", 1).await;
    assert_eq!(receiver.accepted()[0].headers["authorization"], "hush");
}

#[test]
fn the_examples_are_valid() {
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/chains")).unwrap() {
        let output = crate::support::tidemark()
            .args(["chain", "validate"])
            .arg(entry.unwrap().path())
            .output()
            .unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }
}

#[tokio::test]
async fn validate_and_import_have_the_same_size_limits() {
    let fixture = Fixture::start().await;
    // An import sends the file in one statement.
    fixture.run("ALTER ALL DNODES 'maxSQLLength' '16777216'").await;
    let padded = |bytes: usize| {
        let mut file = Chain::new("Large").json();
        file["metadata"]["notes"] = "x".repeat(bytes).into();
        file.to_string()
    };
    let long_file = padded(0) + &" ".repeat(8 << 20);
    for command in ["validate", "import"] {
        for (file, limit) in [(&padded(1 << 20), "bytes_max=1048576"), (&long_file, "bytes_max=8388608")] {
            let (status, _, stderr) = with_file(&fixture.server, command, file, &[]);
            assert!(
                status == 1 && stderr.contains("0x712c") && stderr.contains(limit),
                "{command}: {stderr}"
            );
        }
        let (status, _, stderr) = with_file(&fixture.server, command, padded((1 << 20) - 200), &[]);
        assert_eq!(status, 0, "{command}: {stderr}");
    }
}
