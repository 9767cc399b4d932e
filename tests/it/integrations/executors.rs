//! Executors in processes of their own, and failures of executors and nodes.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use client::Code;
use rustix::process::{Pid, Signal, kill_process};

use super::receiver::{OK, Receiver};
use super::{Fixture, RETRY_FOR_EVER, Session, config_file, create_statement};
use crate::support::{Cluster, ClusterOptions, SECRET, Server, number, tidemark, wait_for};

const SHORT_SESSION: &str = "heartbeat_interval_ms = 200\nsession_timeout_ms = 2000";

/// A `tidemark serve --roles executor` process. Dropping it kills it.
struct Executor(Child);

impl Executor {
    fn start(server: &Server, service_id: &str, settings: &str) -> Self {
        let config = config_file(&format!("service_id = '{service_id}'\n{SHORT_SESSION}\n{settings}"));
        let mut command = tidemark();
        command
            .args(["serve", "--roles", "executor", "--join", server.address(), "--config"])
            .arg(config.path());
        command.env("TIDEMARK_CLUSTER_SECRET", SECRET).stdout(Stdio::piped());
        if std::env::var_os("TIDEMARK_TEST_LOG").is_none() {
            command.stderr(Stdio::null());
        }
        let mut executor = Self(command.spawn().unwrap());
        let mut line = String::new();
        BufReader::new(executor.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, format!("ready executor={service_id}\n"));
        executor
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A server without the executor role, which other processes can join.
async fn without_executor(settings: &str) -> Fixture {
    Fixture::start_process(settings, &["--roles", "mnode,vnode,gateway"], Some(SECRET)).await
}

async fn await_executors(session: &Session, expected: &[&str]) {
    wait_for(&format!("the executors are {expected:?}"), || async {
        session.column::<String>("SHOW EXECUTORS", "service_id").await == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_created_without_an_executor_for_the_type() {
    let (fixture, receiver) =
        (without_executor("integrations.check_timeout_sec = 1").await, Receiver::start());
    let _other = Executor::start(&fixture.server, "other", "integrations.excluded = 'HTTP'");
    await_executors(&fixture, &["other"]).await;
    assert_eq!(fixture.error(&create_statement("hook", &receiver.url(), "")).await.code(), Code::NoExecutor);
    assert_eq!(fixture.shown::<String>("hook", "name").await, None);
}

#[test]
fn an_unknown_sink_type_stops_the_start() {
    let config = config_file("integrations.supported = 'HTTP,PIGEON'");
    let log = Server::try_start(&["--config", config.path().to_str().unwrap()], None).err().unwrap();
    assert!(log.contains("supported") && log.contains("PIGEON"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_executor_loses_nothing() {
    let (fixture, receiver) = (without_executor("").await, Receiver::start());
    let executor = Executor::start(&fixture.server, "a", "");
    fixture.create("hook", &receiver, RETRY_FOR_EVER).await;
    fixture.stall_halfway(&receiver).await;
    drop(executor);
    receiver.answer(|_| OK);
    fixture.await_shown("hook", "state", "Pending").await;
    fixture.await_shown("hook", "reason", "no executor for type HTTP").await;

    let _executor = Executor::start(&fixture.server, "a", "");
    receiver.await_values(0..400).await;
    assert!(receiver.values().len() <= 400 + 2 * 70, "each vgroup repeats at most a pack and a WAL record");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_frozen_executor_is_replaced_and_does_not_rewind_the_offsets() {
    let (fixture, receiver) = (without_executor("").await, Receiver::start());
    let mut frozen = Executor::start(&fixture.server, "a", "");
    fixture.create("hook", &receiver, RETRY_FOR_EVER).await;
    fixture.stall_halfway(&receiver).await;
    frozen.signal(Signal::STOP);
    receiver.answer(|_| OK);
    let _successor = Executor::start(&fixture.server, "b", "");
    receiver.await_values(0..400).await;
    fixture.await_count("hook", "lag_versions", 0).await;

    // It comes back, and then leaves in good order.
    frozen.signal(Signal::CONT);
    await_executors(&fixture, &["a", "b"]).await;
    let before = receiver.values().len();
    fixture.write(400..500).await;
    receiver.await_values(0..500).await;
    frozen.signal(Signal::TERM);
    assert!(frozen.0.wait().unwrap().success());
    await_executors(&fixture, &["b"]).await;
    fixture.write(500..600).await;
    receiver.await_values(0..600).await;
    assert_eq!(receiver.values().len(), before + 200, "no row is repeated after the return");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_vnode_leader_loses_nothing() {
    let config = config_file(SHORT_SESSION);
    let args = vec!["--config".to_owned(), config.path().display().to_string()];
    let mut cluster =
        Cluster::start_with(ClusterOptions { args, proxies: false, ..Default::default() }).await;
    let (session, receiver) = (Session(cluster.connect().await), Receiver::start());
    session.prepare("VGROUPS 1 REPLICA 3").await;
    session.create("hook", &receiver, &format!("{RETRY_FOR_EVER}, 'readTimeoutMs' = 1000")).await;
    session.stall_halfway(&receiver).await;
    let vgroup =
        number(&session.0, "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = 'd'").await;
    let leader = cluster.leader(vgroup as u32).await;
    cluster.kill(leader);
    receiver.answer(|_| OK);
    session.write(400..500).await;
    receiver.await_values(0..500).await;
}
