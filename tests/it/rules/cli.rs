//! `tidemark chain test` and `test-script`, and the rule chain step of `tidemark demo`.

use serde_json::json;

use super::{Chain, Fixture};
use crate::integrations::receiver::Receiver;
use crate::support::{IS_OPTIMIZED, Server, Turn, query, tidemark};

pub(super) const ROOM_LIMITS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/chains/room_limits.json");
/// Only `hot` is above its limit at the end. As text, 9.5 would be above 25 and 100 below it.
pub(super) const ROOMS: [&str; 3] = [
    "CREATE STABLE d.rooms (ts TIMESTAMP, temperature DOUBLE) TAGS (ss_watched VARCHAR(8), ss_limit VARCHAR(8))",
    "CREATE TOPIC rooms AS STABLE d.rooms",
    "INSERT INTO d.cold USING d.rooms TAGS ('true', '25') VALUES (now, 9.5) \
     d.hot USING d.rooms TAGS ('true', '25') VALUES (now, 100) \
     d.aired USING d.rooms TAGS ('true', '25') VALUES (now - 2s, 100) (now - 1s, 25) \
     d.unwatched USING d.rooms TAGS (NULL, '25') VALUES (now, 100)",
];

/// The exit status, stdout and stderr.
pub(super) fn chain(server: &Server, args: &[&str]) -> (i32, String, String) {
    let (output, text) = (server.run("chain", args), |bytes| String::from_utf8(bytes).unwrap());
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[track_caller]
pub(super) fn ok(server: &Server, args: &[&str]) -> String {
    let (status, stdout, stderr) = chain(server, args);
    assert_eq!(status, 0, "{args:?}: {stderr}");
    stdout
}

pub(super) fn with_file(
    server: &Server,
    command: &str,
    content: impl AsRef<[u8]>,
    args: &[&str],
) -> (i32, String, String) {
    let path = server.scratch().join("in.json");
    std::fs::write(&path, content).unwrap();
    chain(server, &[&[command, path.to_str().unwrap()], args].concat())
}

/// Whether a line of `text` contains all of `parts`.
fn has_line(text: &str, parts: &[&str]) -> bool {
    text.lines().any(|line| parts.iter().all(|part| line.contains(part)))
}

#[tokio::test]
async fn a_test_prints_counts_and_alarms_and_changes_nothing() {
    let (fixture, receiver) = (Fixture::start().await, Receiver::start());
    let server = &fixture.server;
    for statement in ROOMS {
        fixture.run(statement).await;
    }
    let text = ok(server, &["test", ROOM_LIMITS, "--topic", "rooms"]);
    assert!(
        has_line(&text, &["Compare", "Above=2 Within=2"]) && has_line(&text, &["d.hot", "WARNING"]),
        "{text}"
    );
    assert!(
        has_line(&text, &["d.aired", r#"{"peak":100}"#]) && text.contains("messages=5 failed=0 alarms=2"),
        "{text}"
    );
    assert!(ok(server, &["test", ROOM_LIMITS, "--topic", "rooms", "--limit", "2"]).contains("messages=2 "));

    // Stored values are read as of each message, and a chain of the server is entered.
    fixture.write(0..30).await;
    fixture.run(&Chain::new("Hook").post("post", &receiver.url()).statement("")).await;
    let file = Chain::new("Outer")
        .node("latest", "metadata.TbGetAttributesNode", json!({"latestTsKeyNames": ["v"]}))
        .script(
            "double",
            "transform.TbTransformMsgNode",
            "if (metadata.v != msg.v) throw 'later'; return {msg: {v: -1}};",
        )
        .node("save", "telemetry.TbMsgTimeseriesNode", json!({}))
        .node("call", "flow.TbRuleChainInputNode", json!({"ruleChainId": "Hook"}))
        .link("latest", "Success", "double")
        .link("double", "Success", "save")
        .link("save", "Success", "call");
    let (_, text, stderr) = with_file(server, "test", file.json().to_string(), &["--topic", "readings"]);
    assert!(
        has_line(&text, &["Hook", "Success=30"]) && text.contains("messages=30 failed=0"),
        "{text}{stderr}"
    );

    assert!(receiver.requests().is_empty());
    for nothing in ["SHOW ALARMS", "SHOW SUBSCRIPTIONS", "SELECT v FROM d.m WHERE v < 0"] {
        assert!(query(&fixture.0, nothing).await.is_empty(), "{nothing}");
    }
    assert!(chain(server, &["test", ROOM_LIMITS, "--topic", "missing"]).2.contains("0x03e1"));

    // A subscriber without READ sees the messages, and not the tags.
    fixture.run("CREATE USER ann PASS 'Secret-123'").await;
    fixture.run("GRANT SUBSCRIBE ON rooms TO ann").await;
    for _ in 0..2 {
        let text = ok(server, &["test", ROOM_LIMITS, "--topic", "rooms", "-u", "ann", "-p", "Secret-123"]);
        assert!(text.contains("messages=5 failed=5 alarms=0"), "{text}");
    }
}

#[test]
fn a_script_runs_on_a_sample() {
    let run = |script: &str, args: &[&str]| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, script).unwrap();
        tidemark().args(["chain", "test-script"]).arg(file.path()).args(args).output().unwrap()
    };
    let sample = ["--lang", "tbel", "--msg", r#"{"t":60}"#, "--metadata", r#"{"unit":"C"}"#];
    assert_eq!(run("msg.t > 50 && metadata.unit == 'C'", &sample).stdout, b"true\n");
    let failed = run("return msg.a.b;", &["--type", "switch"]);
    assert!(failed.status.code() == Some(1) && failed.stderr.starts_with(b"error[0x7124]"), "{failed:?}");
}

#[test]
fn the_demo_raises_and_clears_an_alarm() {
    let (_turn, scratch) = (Turn::wait(), tempfile::tempdir().unwrap());
    let mut demo = tidemark();
    // It needs no checkout and no home, and the user's settings are for another server.
    demo.arg("demo").current_dir("/").env("HOME", "/nonexistent").env("TIDEMARK_PASSWORD", "other");
    let output = demo.env("TMPDIR", scratch.path()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}\n{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        text.contains("the webhook recovers") && text.contains("SHOW ALARMS CLEARED lists its alarm"),
        "{text}"
    );
    assert!(text.ends_with("run `tidemark demo --keep`.\n"), "{text}");
    assert_eq!([" s]", "again after", "took "].map(|time| text.contains(time)), [IS_OPTIMIZED; 3], "{text}");
}
