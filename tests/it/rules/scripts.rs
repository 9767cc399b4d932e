//! Scripts in the chains of a running server.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Chain, Fixture};
use crate::integrations::receiver::Receiver;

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
    let fixture = Fixture::start_with("script.timeout_ms = 100\nscript.refusal_sec = 3600").await;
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

    // Exceptions never refuse a script, and neither do faults with other calls between them.
    for values in [0..101, 101..103, 103..105, 105..106, 106..107, 107..120] {
        send(values).await;
    }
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

    // Three faults in a row do. The other script of the chain still runs.
    for values in [120..121, 200..203, 203..204] {
        send(values).await;
    }
    let found = outcomes(&receiver);
    assert!(found[&203].contains("refused for 3600 s"), "{found:?}");

    let tbel = json!({"scriptLang": "TBEL", "tbelScript": "a = 1;\nimport x;", "jsScript": "return true;"});
    let error =
        fixture.error(&Chain::new("bad").node("Hot", "filter.TbJsFilterNode", tbel).statement("")).await;
    let error = error.to_string();
    assert!(["0x7123", "Hot", "line 2, column 1"].iter().all(|part| error.contains(part)), "{error}");
}
