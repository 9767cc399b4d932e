//! Scripts in the chains of a running server.

use std::collections::BTreeMap;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::{Chain, Fixture};
use crate::integrations::receiver::Receiver;
use crate::support::wait_for;

const IN_ORDER: &str = "'submitStrategy.type' = 'SEQUENTIAL_BY_ORIGINATOR'";
const FAULTY: &str = "
    if (msg.v == 101 || msg.v >= 200 && msg.v < 203) for (;;) {}
    if (msg.v == 105) return 'x'.repeat(50e6).length > 0;
    if (msg.v == 107) (function f() { f(); })();
    var code = msg.v % 10 == 9 ? undefined : msg.site;
    return code.substring(0, 2) == 'no';";

/// The error of each value that the webhook has received, or `ok`.
fn outcomes(receiver: &Receiver) -> BTreeMap<i64, String> {
    let requests = receiver.accepted();
    let bodies = requests.iter().map(|request| &request.body);
    bodies
        .map(|body| (body["v"].as_i64().unwrap(), body["error"].as_str().unwrap_or("ok").to_owned()))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_script_fails_only_its_own_messages() {
    let fixture = Fixture::start_with("script.timeout_ms = 100").await;
    let receiver = Receiver::start();
    let report = json!({"scriptLang": "TBEL", "tbelScript": "{msg: {v: msg.v, error: metadata.error}}"});
    let chain = Chain::new("c")
        .script("check", "filter.TbJsFilterNode", FAULTY)
        .node("report", "transform.TbTransformMsgNode", report)
        .post("hook", &receiver.url())
        .link("check", "True", "report")
        .link("check", "Failure", "report")
        .link("report", "Success", "hook");
    fixture.create_queue("q", IN_ORDER, &chain).await;
    let send = async |values| {
        fixture.write(values).await;
        fixture.drain("q").await;
    };

    send(0..120).await;
    let found = outcomes(&receiver);
    assert_eq!(found.len(), 120);
    for (value, outcome) in found {
        let expected = match value {
            101 => "longer than 100 ms",
            105 => "bytes of memory",
            107 => "stack overflow",
            _ if value % 10 == 9 => "line 6",
            _ => "ok",
        };
        assert!(outcome.contains(expected), "{value}: {outcome}");
    }

    // Three faults in a row slow the script down, and the next message still passes.
    for values in [120..121, 200..203, 203..204] {
        send(values).await;
    }
    let found = outcomes(&receiver);
    assert!((200..203).all(|value| found[&value].contains("longer than 100 ms")), "{found:?}");
    assert_eq!(found[&203], "ok");

    let tbel = json!({"scriptLang": "TBEL", "tbelScript": "a = 1;\nimport x;", "jsScript": "return true;"});
    let error =
        fixture.error(&Chain::new("bad").node("Hot", "filter.TbJsFilterNode", tbel).statement("")).await;
    let error = error.to_string();
    assert!(["0x7123", "Hot", "line 2, column 1"].iter().all(|part| error.contains(part)), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_always_loops_is_reported_and_replaced_in_the_middle_of_a_pack() {
    let fixture = Fixture::start_with("script.timeout_ms = 200").await;
    let receiver = Receiver::start();
    let chain = |script: &str| {
        let chain = Chain::new("c").script("check", "filter.TbJsFilterNode", script);
        chain.post("hook", &receiver.url()).link("check", "True", "hook")
    };
    // Trying all of them would take ten minutes.
    fixture.write(0..600).await;
    fixture.create_queue("q", "", &chain("for (;;) {}")).await;
    wait_for("the queue reports the script", || async {
        fixture.of_queue::<String>("q", "last_error").await.is_some_and(|error| error.contains("slowed down"))
    })
    .await;

    fixture.set_root("q", &chain("return msg.v == 599;")).await;
    wait_for("the last message has passed", || std::future::ready(!receiver.accepted().is_empty())).await;
    fixture.drain("q").await;
}

/// The parent of a process, and its user time in ticks of 10 ms. `None` once it has ended.
fn parent_and_ticks(pid: i32) -> Option<(u32, u64)> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields = Vec::from_iter(stat.rsplit_once(')')?.1.split_whitespace());
    (fields[0] != "Z").then(|| (fields[1].parse().unwrap(), fields[11].parse().unwrap()))
}

/// Waits for a child of `server` other than `except` that has been computing for a while.
async fn busy_child(server: u32, except: Option<i32>) -> i32 {
    let find = || {
        let entries = std::fs::read_dir("/proc").unwrap().flatten();
        let mut pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        pids.find(|pid| {
            Some(*pid) != except
                && parent_and_ticks(*pid).is_some_and(|(parent, ticks)| parent == server && ticks >= 30)
        })
    };
    wait_for("a script process is busy", || std::future::ready(find().is_some())).await;
    find().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_script_process_is_replaced_and_none_outlives_the_server() {
    let mut fixture = Fixture::start_with("script.timeout_ms = 60000").await;
    let endless = "Array.prototype.reverse.call({length: 2 ** 50}); return true;";
    let chain = Chain::new("c").script("check", "filter.TbJsFilterNode", endless);
    fixture.create_queue("q", "", &chain).await;
    fixture.write(0..1).await;

    // The message goes on in a new process.
    let first = busy_child(fixture.server.pid(), None).await;
    kill_process(Pid::from_raw(first).unwrap(), Signal::KILL).unwrap();
    let second = busy_child(fixture.server.pid(), Some(first)).await;
    // A second crash would fail it, but a request to end is no crash.
    kill_process(Pid::from_raw(second).unwrap(), Signal::TERM).unwrap();
    let third = busy_child(fixture.server.pid(), Some(second)).await;
    for descriptor in std::fs::read_dir(format!("/proc/{third}/fd")).unwrap().flatten() {
        let target = std::fs::read_link(descriptor.path()).unwrap_or_default();
        assert!(!target.starts_with(fixture.server.scratch()), "{target:?}");
    }

    fixture.server.kill();
    wait_for("the script process has ended", || std::future::ready(parent_and_ticks(third).is_none())).await;
}
