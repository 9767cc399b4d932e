use model::Code;
use serde_json::{Value, json};

use super::*;
use crate::testing::message;

fn js_with(source: &str, limits: ScriptSettings) -> Result<Script> {
    Script::compile(source, Language::JavaScript, Signature::Message, &limits)
}

fn js(source: &str) -> Script {
    js_with(source, ScriptSettings::default()).unwrap()
}

fn problem<T: ScriptResult>(script: &Script, data: &str) -> String {
    let error = script.call::<T>(&message(data)).err().expect("the call succeeded");
    assert_eq!(error.code(), Code::ScriptFailed);
    error.message().to_owned()
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

const FAULTY: &str = "
    if (msg.loop) for (;;) try { for (;;) {} } catch (e) {}
    if (msg.string) return 'x'.repeat(50e6).length > 0;
    if (msg.objects) for (var all = [];;) all.push({});
    if (msg.recursion) (function f() { f(); })();
    if (msg.regex) return /(a+)+$/.test('a'.repeat(60) + 'b');
    return msg.code.substring(0, 2) === 'ok';";
const GOOD: &str = r#"{"code":"ok"}"#;

#[test]
fn limits_stop_a_call_and_the_next_one_works() {
    let quick = js_with(FAULTY, ScriptSettings { timeout_ms: 20, ..ScriptSettings::default() }).unwrap();
    let patient =
        js_with(FAULTY, ScriptSettings { timeout_ms: 60_000, ..ScriptSettings::default() }).unwrap();
    for (script, key, expected) in [
        (&quick, "loop", "longer than 20 ms"),
        (&quick, "regex", "longer than 20 ms"),
        (&patient, "string", "more than 8388608 bytes"),
        (&patient, "objects", "more than 8388608 bytes"),
        (&patient, "recursion", "stack overflow"),
        (&patient, "recursion", "stack overflow"),
    ] {
        assert_has(&problem::<bool>(script, &json!({key: true}).to_string()), expected);
        assert!(script.call::<bool>(&message(GOOD)).unwrap());
    }
}

/// Each of these would take from seconds to hours.
#[test]
fn built_in_functions_are_stopped_at_the_time_limit() {
    // With the default, the sort could run out of memory first.
    let limits = ScriptSettings { timeout_ms: 10, max_memory_bytes: 64 << 20, ..ScriptSettings::default() };
    for slow in [
        "new Array(2e9).join('')",
        "Array.prototype.reverse.call({length: 2 ** 50})",
        "`${1n << 1000000n}`",
        "'a'.repeat(2e6).indexOf('a'.repeat(1e6) + 'b')",
        "Array(2e5).fill('a'.repeat(1e6)).sort()",
        "for (var a = 'a'.repeat(2e6), b = 'a'.repeat(2e6);;) a < b",
        "for (;;) try { 'a'.repeat(2e6).toUpperCase(); } catch {}",
        "try { new Array(2e9).join(''); } catch { return 1; }",
        "return {get x() { return new Array(2e9).join(''); }}",
        "throw {toString() { return new Array(2e9).join(''); }}",
    ] {
        let script = js_with(&format!("if (msg.slow) {{ {slow}; }} return 'quick';"), limits).unwrap();
        assert_has(&problem::<Value>(&script, r#"{"slow":true}"#), "longer than 10 ms");
        assert_eq!(script.call::<Value>(&message("{}")).unwrap(), "quick", "{slow}");
    }
    let escaped = js_with("}); new Array(2e9).join(''); (function () {", limits);
    assert_has(escaped.err().unwrap().message(), "takes too long");
}

/// The first call leaves code where the engine could run it while it parses the next message.
#[test]
fn hooks_that_a_script_leaves_behind_do_not_outlast_the_time_limit() {
    let limits = ScriptSettings { timeout_ms: 10, ..ScriptSettings::default() };
    let call = |hook: &str, data: &str| {
        let slow = "function slow() { Array.prototype.reverse.call({length: 2 ** 50}); }";
        let script = js_with(&format!("{slow} if (msg.first) {{ {hook}; }} return 1;"), limits).unwrap();
        script.call::<Value>(&message(r#"{"first":true}"#)).unwrap();
        script.call::<Value>(&message(data))
    };
    for hook in ["Error.prepareStackTrace = slow", "Error.stackTraceLimit = {valueOf: slow}"] {
        assert_eq!(call(hook, "not JSON").unwrap(), 1);
    }
    for (target, accessor, data) in [
        ("Array.prototype, 0", "set", "[9007199254740993]"),
        ("Array.prototype, 2", "set", "[9007199254740993]"),
        ("Object.prototype, 'n'", "get", r#"{"a":{"n":9007199254740993},"a":{}}"#),
    ] {
        let error =
            call(&format!("Object.defineProperty({target}, {{{accessor}: slow}})"), data).unwrap_err();
        assert_has(error.message(), "longer than 10 ms");
    }
}

#[test]
fn large_integers_keep_their_digits() {
    let data = r#"{"id":8944500102198304826,"a":[{"n":9007199254740993},{"n":9007199254740992}],"f":0.12345678901234566}"#;
    let changed =
        |source: &str| js(source).call::<Change>(&message(data)).map(|change| change.apply(message(data)));
    let added = changed("msg.v = 1; return {msg, metadata: {id: msg.id}};").unwrap();
    assert_eq!(*added.data, data.replace("566}", r#"566,"v":1}"#));
    assert_eq!(added.metadata.get("id"), Some("8944500102198304826"));
    let moved = changed("return {msg: [msg.id, msg.a.reverse(), typeof msg.id]};").unwrap();
    assert_eq!(
        &*moved.data,
        r#"[8944500102198304826,[{"n":9007199254740992},{"n":9007199254740993}],"number"]"#
    );
    assert_has(changed("return {msg: {which: msg.a[0].n}};").unwrap_err().message(), "several integers");

    let source = "msg.v = 1; metadata.ts = Math.floor(msg.id / 1e7); return {msg: msg, metadata: metadata};";
    let tbel =
        Script::compile(source, Language::Tbel, Signature::Message, &ScriptSettings::default()).unwrap();
    let output = tbel.call::<Change>(&message(data)).unwrap().apply(message(data));
    assert_eq!((&output.data, output.metadata.get("ts")), (&added.data, Some("894450010219")));
}

#[test]
fn dates_are_written_for_a_locale_and_a_zone() {
    let at_noon =
        |expression: &str| js(&format!("var d = new Date('2026-01-01T12:00:00Z'); return {expression};"));
    for (expression, expected) in [
        ("d.toLocaleTimeString('en-GB', {timeZone: 'America/Sao_Paulo'})", "09:00:00"),
        ("d.toLocaleString('en-US', {timeZone: 'Asia/Kolkata'})", "1/1/2026, 5:30:00 PM"),
        ("d.toLocaleString('sv-SE', {timeZone: 'Pacific/Auckland'})", "2026-01-02 01:00:00"),
        (
            "d.toLocaleDateString('de', {timeZone: 'UTC', day: '2-digit', month: '2-digit', year: 'numeric'})",
            "01.01.2026",
        ),
        (
            "d.toLocaleString('en-US', {timeZone: 'UTC', dateStyle: 'long', timeStyle: 'short'})",
            "January 1, 2026 at 12:00 PM",
        ),
        ("String(new Date(d.toLocaleString('en-US', {timeZone: 'Asia/Tokyo'})).getHours())", "21"),
        (
            "new Intl.DateTimeFormat('en-US', {timeZone: 'Europe/Berlin', hour: 'numeric', hour12: false}).format(+d + 180 * 864e5)",
            "14",
        ),
        (
            "Intl.DateTimeFormat('en', {timeZone: 'Asia/Tokyo', weekday: 'short'}).formatToParts(d)[0].value",
            "Thu",
        ),
    ] {
        assert_eq!(at_noon(expression).call::<String>(&message("")).unwrap(), expected, "{expression}");
    }
    for (expression, expected) in [
        ("d.toLocaleString('en-US', {timeZone: 'Mars/Olympus'})", "unknown time zone"),
        ("d.toLocaleString('th-TH')", "the locale th-TH is not supported"),
        ("d.toLocaleString('de', {month: 'long'})", "not supported"),
        ("d.toLocaleString('en', {timeZone: 'Asia/Tokyo', timeZoneName: 'long'})", "not supported"),
        ("d['toLoc' + 'aleString']('en', {timeZone: 'Asia/Tokyo'})", "not a function"),
    ] {
        assert_has(&problem::<String>(&at_noon(expression), ""), expected);
    }
}

#[test]
fn a_message_that_is_too_deep_or_too_long_fails_alone() {
    let script = js(FAULTY);
    for _ in 0..4 {
        assert_has(&problem::<bool>(&script, &"[".repeat(90_000)), "cannot pass the message");
        assert_has(&problem::<bool>(&script, &"1".repeat(100_001)), "longer than 100000 characters");
    }
    assert!(
        script
            .call::<bool>(&message(&json!({"code": "ok", "text": "é".repeat(90_000)}).to_string()))
            .unwrap()
    );
}

#[test]
fn deep_values_and_sources_do_not_overflow_the_thread_stack() {
    let run = || {
        assert!(js_with(&"(".repeat(40_000), ScriptSettings::default()).is_err());
        for result in
            ["a", "String(a)", "a.flat(Infinity)", "JSON.parse('['.repeat(1e5))", "RegExp('('.repeat(1e5))"]
        {
            let script = js(&format!("var a = []; for (var i = 0; i < 3e4; i++) a = [a]; return {result};"));
            problem::<Value>(&script, "{}");
        }
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
}

#[test]
fn running_out_of_memory_anywhere_is_survived() {
    let steps = [
        "({a: [i], ['k' + i]: i})",
        "JSON.parse(JSON.stringify({i, list: [i, {}]}))",
        "new RegExp('a(b' + i + ')', 'g').exec('ab' + i)",
        "new Map([[i, () => i]])",
        "('a,b' + i).split(',').map(s => s.replace(/a/g, 'c')).sort()",
        "new Error('e' + i)",
        "(async () => { await i; for (;;) {} })()",
        "(function* () { yield i; })()",
        "new Uint8Array(i % 64)",
    ];
    for (step, extra) in steps.iter().flat_map(|step| (0..4).map(move |extra| (step, extra * 137))) {
        let limits = ScriptSettings { max_memory_bytes: (1 << 16) + extra, ..ScriptSettings::default() };
        let script =
            js_with(&format!("for (var all = [], i = 0; i < 1e5; i++) all.push({step});"), limits).unwrap();
        problem::<bool>(&script, "{}");
    }
}

#[test]
fn a_script_has_no_io_and_cannot_compile_code() {
    let names = "[typeof eval, typeof require, typeof std, typeof os, typeof fetch, typeof setTimeout]";
    assert!(js(&format!("return {names}.every(t => t == 'undefined');")).call::<bool>(&message("")).unwrap());
    for constructor in
        ["Function", "(() => 1).constructor", "(async () => 1).constructor", "(function* () {}).constructor"]
    {
        assert_has(
            &problem::<bool>(&js(&format!("return {constructor}('return true')();")), ""),
            "cannot compile",
        );
    }
    let jobs =
        "import('x'); (function f() { Promise.resolve().then(f); })(); return isNaN instanceof Function;";
    assert!(js(jobs).call::<bool>(&message("")).unwrap());
}

#[test]
fn scripts_share_no_state_and_cannot_hoard_memory() {
    js("leaked = 1; Object.prototype.polluted = 1; return true;").call::<bool>(&message("")).unwrap();
    assert!(js("return typeof leaked == 'undefined' && !({}).polluted;").call::<bool>(&message("")).unwrap());
    let hoarder = js("(globalThis.all ??= []).push(new Uint8Array(1e5)); return all.length < 5;");
    assert!((0..100).all(|_| hoarder.call::<bool>(&message("")).unwrap()));
    let cycles = js("var a = {}; a.a = a; return globalThis.calls = (globalThis.calls ?? 0) + 1;");
    let call = || Call { script: cycles.clone(), input: Some((Shape::Json, message(""))) };
    let (batch, mut calls) = (Vec::from_iter(std::iter::repeat_with(call).take(200)), 0);
    while calls < 20_000 {
        calls += pool::run_apart(&batch).unwrap().len();
    }
    assert_eq!(cycles.call::<Value>(&message("")).unwrap(), calls + 1);
}

#[test]
fn sandboxes_are_bounded_and_those_of_dropped_scripts_are_freed() {
    let scripts = Vec::from_iter((0..cache::SANDBOXES_MAX + 2).map(|n| js(&format!("return {n};"))));
    for script in &scripts {
        cache::with_sandbox(&script.program, |_| ()).unwrap();
    }
    assert_eq!(cache::len(), cache::SANDBOXES_MAX);
    drop(scripts);
    cache::with_sandbox(&js("return true;").program, |_| ()).unwrap();
    assert_eq!(cache::len(), 1);
}

#[test]
fn arguments_are_json_or_text() {
    let mut input = message("not \0 JSON");
    input.metadata.set("__proto__", "p");
    let expected = json!(["not \0 JSON", {"__proto__": "p"}, "POST_TELEMETRY_REQUEST"]);
    for source in ["return [msg, metadata, msgType];", "return [...arguments];"] {
        assert_eq!(js(source).call::<Value>(&input).unwrap(), expected);
    }
    assert_eq!(js("return msg;").call::<String>(&message("plain")).unwrap(), "plain");
}

#[test]
fn wrong_results_are_errors() {
    assert_has(&problem::<bool>(&js("return 1;"), ""), "wrong result type: number");
    assert_has(&problem::<bool>(&js(""), ""), "wrong result type: undefined");
    assert_has(&problem::<Relations>(&js("return ['a', 1];"), ""), "wrong result type: number");
    assert_has(&problem::<Relations>(&js("return Array(2 ** 32 - 1);"), ""), "more than 10000 elements");
    assert_has(&problem::<String>(&js("return 'x'.repeat(300001);"), ""), "longer than 300000");
    assert_has(&problem::<Change>(&js("return [{}];"), ""), "wrong result type: array");
    for (result, expected) in [
        ("[]", "empty array"),
        ("[{}, 'a']", "wrong result type: string"),
        ("{metadata: 1}", "an object as metadata"),
        ("{msgType: 'x'.repeat(256)}", "longer than 255"),
        ("Array(4).fill({msg: 'x'.repeat(1e5)})", "longer than 300000"),
        ("{get msg() { throw {toString() { throw 1; }}; }}", "without a text"),
    ] {
        assert_has(&problem::<Vec<Change>>(&js(&format!("return {result};")), ""), expected);
    }
}

#[test]
fn a_change_replaces_only_what_the_script_returns() {
    let changed = |result: &str, input: &Message| {
        js(&format!("return {result};")).call::<Change>(input).unwrap().apply(input.clone())
    };
    let mut stored = Message { is_stored: true, ..message(r#"{"v": 21.0}"#) };
    stored.metadata.set("k", "v");
    for input in [&stored, &message(r#"{"id":9007199254740993}"#), &message("text")] {
        assert_eq!(changed("{}", input), *input);
        assert_eq!(changed("{msg, metadata, msgType}", input), *input);
    }
    let output =
        changed("{msg: {z: 1, a: 2}, metadata: {n: 1.5, o: {a: true}, gone: null}, msgType: 'T'}", &stored);
    assert_eq!((&*output.data, &*output.kind, output.is_stored), (r#"{"z":1,"a":2}"#, "T", false));
    assert_eq!(Vec::from_iter(output.metadata.iter()), [("n", "1.5"), ("o", r#"{"a":true}"#)]);
}

#[test]
fn a_script_that_does_not_compile_is_refused_with_its_place() {
    for (source, expected) in
        [("var a;\nreturn (1 +;", "line 2, column"), (&" ".repeat(50_001), "longer than 50000")]
    {
        let error = js_with(source, ScriptSettings::default()).err().unwrap();
        assert_eq!(error.code(), Code::ScriptSyntax);
        assert_has(error.message(), expected);
    }
    assert!(ScriptSettings::default().check().is_ok());
    assert!(ScriptSettings { timeout_ms: 0, ..ScriptSettings::default() }.check().is_err());
}

#[test]
fn test_script_answers_with_output_or_error() {
    let answer = |kind: &str, script: &str| {
        let request =
            json!({"scriptType": kind, "script": script, "msg": r#"{"v":1}"#, "metadata": {"k": 2}});
        let answer = test_script(&request.to_string(), &ScriptSettings::default());
        answer.map(|answer| serde_json::from_str::<Value>(&answer).unwrap())
    };
    assert_eq!(
        answer("filter", "return metadata.k === '2';").unwrap(),
        json!({"output": "true", "error": ""})
    );
    assert_eq!(answer("switch", "return 'a';").unwrap()["output"], r#"["a"]"#);
    let generated = answer("generate", "return {msg: prevMsg.v + 1, msgType: 'T'};").unwrap();
    let generated: Value = serde_json::from_str(generated["output"].as_str().unwrap()).unwrap();
    assert_eq!(generated, json!({"msg": 2, "metadata": {"k": "2"}, "msgType": "T"}));
    assert_has(answer("update", "return (;").unwrap()["error"].as_str().unwrap(), "0x7123");
    assert_eq!(answer("other", "1").unwrap_err().code(), Code::InvalidParameters);
}

#[test]
fn a_thrown_null_names_both_causes() {
    let text = problem::<bool>(&js("throw null;"), "{}");
    assert_has(&text, "it threw null");
    assert_has(&text, "more than 8388608 bytes");
}

#[test]
fn values_that_read_like_out_of_memory_are_exceptions() {
    for thrown in ["'null'", "['null']", "'InternalError: mine'"] {
        let script = js(&format!("throw {thrown};"));
        for _ in 0..4 {
            let text = problem::<bool>(&script, "{}");
            assert!(!text.contains("memory") && !text.contains("refused"), "{thrown}: {text}");
        }
    }
}
