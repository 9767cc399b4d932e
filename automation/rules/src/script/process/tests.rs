use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::Result;
use rustix::process::{Pid, test_kill_process};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::child::FATAL_DATA;
use super::handle::Process;
use super::pool::Pool;
use super::serve_if_script_process;
use crate::script::prepared::Call;
use crate::script::result::{Answer, Returned, Shape};
use crate::script::{Batcher, Language, Script, Signature};
use crate::script_settings::ScriptSettings;
use crate::testing::message;

const FAULTY: &str = "
    if (msg == 'loop') for (;;) {}
    if (msg == 'builtin') new Array(2e9).join('');
    if (msg == 'memory') 'x'.repeat(50e6).toUpperCase();
    return msg;";

fn js(source: &str, max_faults: u32) -> Script {
    let limits = ScriptSettings { timeout_ms: 100, max_faults, ..ScriptSettings::default() };
    Script::new(source, Language::JavaScript, Signature::Message, &limits).unwrap()
}

fn call(script: &Script, data: &str) -> [Call; 1] {
    [Call { script: script.clone(), input: Some((Shape::Text, message(data))) }]
}

#[track_caller]
fn assert_text(answers: &[Answer], expected: &str) {
    assert!(matches!(answers, [Ok(Returned::Text(text))] if text == expected));
}

/// Submits all of `data` before the first batch is sent.
async fn pack(script: &Script, data: &[&str]) -> Vec<Result<Value>> {
    let batcher = Arc::new(Batcher::default());
    let messages = Vec::from_iter(data.iter().copied().map(message));
    join_all(messages.iter().map(|message| batcher.call::<Value>(script, message))).await
}

/// See `OWN_TEST` in `command_line`.
#[test]
fn a_script_runs_in_a_child_process() {
    serve_if_script_process(None);
    let (mut process, script) = (Process::start().unwrap(), js("return msg + 1;", 0));
    assert_text(&process.exchange(&call(&script, "1")).unwrap().answers, "2");
    #[cfg(target_os = "linux")]
    {
        let environment = std::fs::read(format!("/proc/{}/environ", process.child.lock().id())).unwrap();
        let mut variables = environment.split(|byte| *byte == 0);
        assert!(!variables.any(|variable| variable.starts_with(b"PATH=") || variable.starts_with(b"CARGO")));
    }
}

#[test]
fn a_child_compiles_a_script_once_and_forgets_it_when_it_is_dropped() {
    let mut process = Process::start().unwrap();
    let counter = js("return globalThis.calls = (globalThis.calls ?? 0) + 1;", 0);
    for calls in ["1", "2", "3"] {
        assert_text(&process.exchange(&call(&counter, "")).unwrap().answers, calls);
        let other = js(&format!("return -{calls};"), 0);
        assert_text(&process.exchange(&call(&other, "")).unwrap().answers, &format!("-{calls}"));
        assert_eq!(process.programs.len(), 2);
    }
}

#[tokio::test]
async fn a_timeout_a_crash_or_too_much_memory_costs_only_its_own_message() {
    let data = ["0", "loop", "2", "builtin", "4", "memory", "6", FATAL_DATA, "8", "9"];
    for (data, result) in data.into_iter().zip(pack(&js(FAULTY, 3), &data).await) {
        let expected = match data {
            "loop" | "builtin" => "longer than 100 ms",
            "memory" => "more than 8388608 bytes",
            FATAL_DATA => "its process has crashed",
            _ => {
                assert_eq!(result.unwrap().to_string(), data);
                continue;
            }
        };
        let error = result.unwrap_err();
        assert!(error.message().contains(expected), "{data}: {error}");
    }
}

#[tokio::test]
async fn consecutive_faults_slow_a_script_down_and_fail_no_other_message() {
    let data = ["0", "memory", FATAL_DATA, "loop", "memory", "5", "memory", "7"];
    let outcome = |result: Result<Value>| match result {
        Ok(value) => value.to_string(),
        Err(error) if error.to_string().contains("slowed down") => "slowed".to_owned(),
        Err(_) => "fault".to_owned(),
    };
    let outcomes = Vec::from_iter(pack(&js(FAULTY, 3), &data).await.into_iter().map(outcome));
    assert_eq!(outcomes, ["0", "fault", "fault", "slowed", "slowed", "5", "fault", "7"]);
}

#[tokio::test]
async fn a_killed_idle_child_is_reaped() {
    let process = Process::start().unwrap();
    let pid = Pid::from_child(&process.child.lock());
    process.child.lock().kill().unwrap();
    let reaped = async {
        // A zombie still has its id.
        while test_kill_process(pid).is_ok() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_mins(1), reaped).await.unwrap();
}

#[test]
fn killing_an_idle_child_costs_no_message() {
    let (pool, script) = (Pool::new(), js(FAULTY, 0));
    for data in ["1", "2", "3"] {
        assert_text(&pool.run(&call(&script, data)).unwrap(), data);
        pool.free.lock().last_mut().unwrap().as_mut().unwrap().child.lock().kill().unwrap();
    }
}
