//! Executors in processes of their own, and failures of executors and nodes.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Stdio};

use client::Code;
use rustix::process::{Pid, Signal};

use super::receiver::{Answer, OK, Receiver};
use super::{Fixture, RETRY_FOR_EVER, Session, config_file, create_statement, sink_keys};
use crate::support::{Cluster, ClusterOptions, Log, SECRET, Server, number, send_signal, tidemark, wait_for};

/// The session keeps its default of 6 s. A shorter one would end in a stall of the machine, and rows would be repeated.
const FAST_REPORTS: &str = "heartbeat_interval_ms = 200";

/// A `tidemark serve --roles executor` process. Dropping it kills it.
pub(crate) struct Executor {
    child: Child,
    /// Fails the test if the process has panicked.
    _log: Log,
}

impl Executor {
    pub(crate) fn start(server: &Server, service_id: &str, settings: &str) -> Self {
        Self::join(server.address(), service_id, settings, &[])
    }

    pub(crate) fn join(
        addresses: &str,
        service_id: &str,
        settings: &str,
        environment: &[(&str, &str)],
    ) -> Self {
        let config = config_file(&format!("service_id = '{service_id}'\n{FAST_REPORTS}\n{settings}"));
        let mut command = tidemark();
        command.args(["serve", "--roles", "executor", "--join", addresses, "--config"]).arg(config.path());
        command
            .env("TIDEMARK_CLUSTER_SECRET", SECRET)
            .envs(environment.iter().copied())
            .stdout(Stdio::piped());
        let log = Log::new();
        let mut executor = Self { child: command.stderr(log.stderr()).spawn().unwrap(), _log: log };
        let mut line = String::new();
        BufReader::new(executor.child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, format!("ready executor={service_id}\n"));
        executor
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send_signal(Pid::from_child(&self.child), signal);
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A server without the executor role, which other processes can join.
pub(crate) async fn without_executor(settings: &str) -> Fixture {
    Fixture::start_process(settings, &["--roles", "mnode,vnode,gateway"], Some(SECRET)).await
}

pub(crate) async fn await_executors(session: &Session, expected: &[&str]) {
    wait_for(&format!("the executors are {expected:?}"), || async {
        session.column::<String>("SHOW EXECUTORS", "service_id").await == expected
    })
    .await;
}

fn create_with_check(receiver: &Receiver) -> String {
    create_statement("hook", &receiver.url(), "").replace(" WITH", " CHECK WITH")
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
    // Until it has stopped, it may go on with the pack that it had begun.
    wait_for("it stops its old run", || async {
        let sql = "SELECT `server` FROM _executor.events WHERE `event` = 'STOPPED'";
        fixture.column::<String>(sql, "server").await.iter().any(|server| server == "a")
    })
    .await;
    let before = receiver.values().len();
    fixture.write(400..500).await;
    receiver.await_values(0..500).await;
    frozen.signal(Signal::TERM);
    assert!(frozen.child.wait().unwrap().success());
    await_executors(&fixture, &["b"]).await;
    fixture.write(500..600).await;
    receiver.await_values(0..600).await;
    assert_eq!(receiver.values().len(), before + 200, "no row is repeated after the return");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commit_of_a_replaced_executor_is_refused() {
    let (fixture, receiver) = (without_executor("").await, Receiver::start());
    let frozen = Executor::start(&fixture.server, "a", "");
    fixture.create("hook", &receiver, RETRY_FOR_EVER).await;
    // Only the first request succeeds, and its executor freezes before it can commit.
    let mut unfrozen = Some(Pid::from_child(&frozen.child));
    receiver.answer(move |_| match unfrozen.take() {
        Some(pid) => {
            send_signal(pid, Signal::STOP);
            OK
        }
        None => Answer::Status(503),
    });
    fixture.write(0..1).await;
    receiver.await_values(0..1).await;
    let _successor = Executor::start(&fixture.server, "b", "");
    wait_for("the successor sends the row again", || async { receiver.requests().len() > 1 }).await;

    frozen.signal(Signal::CONT);
    await_executors(&fixture, &["a", "b"]).await;
    let before = receiver.requests().len();
    wait_for("the row is still retried", || async { receiver.requests().len() > before }).await;
    assert!(fixture.shown::<i64>("hook", "lag_versions").await > Some(0), "the offset has not moved");
    receiver.answer(|_| OK);
    fixture.await_count("hook", "lag_versions", 0).await;
    fixture.await_count("hook", "processed", 1).await;
    assert_eq!(receiver.values(), [0, 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_that_has_timed_out_is_not_run() {
    let (fixture, receiver) =
        (without_executor("integrations.check_timeout_sec = 1").await, Receiver::start());
    let executor = Executor::start(&fixture.server, "a", "");
    await_executors(&fixture, &["a"]).await;
    executor.signal(Signal::STOP);
    assert_eq!(fixture.error(&create_with_check(&receiver)).await.code(), Code::NoExecutor);
    await_executors(&fixture, &[]).await;
    executor.signal(Signal::CONT);
    await_executors(&fixture, &["a"]).await;
    assert!(fixture.column::<String>("SHOW INTEGRATIONS", "name").await.is_empty());
    assert!(receiver.requests().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_executor_runs_a_pending_check_once_more() {
    let (fixture, receiver) =
        (without_executor("integrations.check_timeout_sec = 60").await, Receiver::start());
    let killed = Executor::start(&fixture.server, "a", "");
    receiver.answer(|_| Answer::Hang);
    let (connection, sql) = (fixture.0.clone(), create_with_check(&receiver));
    let pending = tokio::spawn(async move { connection.sql(&sql).await.map(drop) });
    wait_for("the check is running", || async { !receiver.requests().is_empty() }).await;
    drop(killed);
    assert!(!pending.is_finished(), "the statement waits for another executor");

    receiver.answer(|_| OK);
    let _restarted = Executor::start(&fixture.server, "a", "");
    pending.await.unwrap().unwrap();
    fixture.await_shown("hook", "state", "Active").await;
    let methods = Vec::from_iter(receiver.requests().into_iter().map(|request| request.method));
    assert_eq!(methods, ["HEAD", "HEAD"], "each process runs the check once");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_type_runs_on_the_executors_that_accept_it() {
    let (fixture, receiver, closed) = (without_executor("").await, Receiver::start(), Receiver::closed());
    let _kafka = Executor::start(&fixture.server, "k", "integrations.supported = 'KAFKA'");
    let others = Executor::start(&fixture.server, "o", "integrations.excluded = 'KAFKA'");
    fixture.create("hook", &receiver, "").await;
    for (sink, executor) in [("MQTT", "o"), ("KAFKA", "k"), ("POSTGRESQL", "o")] {
        let (name, keys) = (sink.to_lowercase(), sink_keys(sink, closed.address().port()));
        fixture
            .run(&format!("CREATE INTEGRATION '{name}' TYPE {sink} FROM TOPIC readings WITH ({keys})"))
            .await;
        fixture.await_shown(&name, "executors", executor).await;
    }
    let shown = async |column| fixture.column::<String>("SHOW EXECUTORS", column).await;
    assert_eq!(shown("types").await, ["KAFKA", "HTTP,MQTT,POSTGRESQL,REDIS,RABBITMQ,EMAIL"]);
    assert_eq!([shown("address").await, shown("roles").await], [["127.0.0.1"; 2], ["executor"; 2]]);
    assert_eq!(shown("release").await, [env!("CARGO_PKG_VERSION"); 2]);
    assert_eq!(fixture.column::<i64>("SHOW EXECUTORS", "integrations").await, [1, 3]);

    drop(others);
    fixture.await_shown("hook", "reason", "no executor for type HTTP").await;
    fixture.await_shown("hook", "state", "Pending").await;
    fixture.await_shown("kafka", "executors", "k").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spread_integration_shares_its_vgroups_among_the_executors() {
    let (fixture, receiver) = (without_executor("").await, Receiver::start());
    let await_partitions = async |expected: &[i64]| {
        wait_for(&format!("the executors have {expected:?} partitions"), || async {
            let mut counts = fixture.column::<i64>("SHOW EXECUTORS", "partitions").await;
            counts.sort_unstable();
            counts == expected
        })
        .await;
    };
    let [_a, b] = ["a", "b"].map(|service_id| Executor::start(&fixture.server, service_id, ""));
    fixture.create("hook", &receiver, &format!("{RETRY_FOR_EVER}, 'spread' = true")).await;
    fixture.await_shown("hook", "executors", "a,b").await;
    await_partitions(&[1, 1]).await;
    fixture.write(0..100).await;
    receiver.await_values(0..100).await;
    fixture.await_count("hook", "processed", 100).await;

    fixture.run("ALTER INTEGRATION hook UNSET ('spread')").await;
    await_partitions(&[0, 2]).await;
    fixture.run("ALTER INTEGRATION hook SET ('spread' = true)").await;
    await_partitions(&[1, 1]).await;
    drop(b);
    fixture.write(100..200).await;
    receiver.await_values(0..200).await;
    fixture.await_shown("hook", "executors", "a").await;
    fixture.await_shown("hook", "state", "Active").await;
    assert_eq!(receiver.values(), Vec::from_iter(0..200));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_separate_executor_connects_over_tls() {
    let (dir, receiver) = (tempfile::tempdir().unwrap(), Receiver::start());
    let mut options = ClusterOptions { nodes: 1, proxies: false, ..ClusterOptions::with_tls(dir.path()) };
    options.args.extend(["--roles", "mnode,vnode,gateway"].map(String::from));
    let ca_file = options.ca_file.clone().unwrap();
    let cluster = Cluster::start_with(options).await;
    let _executor = Executor::join(&cluster.endpoints(), "a", "", &[("TIDEMARK_TLS_PEER_CA", &ca_file)]);
    let session = Session(cluster.connect().await);
    session.prepare("VGROUPS 1").await;
    session.create("hook", &receiver, "").await;
    session.write(0..20).await;
    receiver.await_values(0..20).await;
    session.await_event("hook", "LC_EVENT", "event", "STARTED").await;
    assert_eq!(session.column::<String>("SHOW EXECUTORS", "address").await, ["127.0.0.1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_loses_nothing_when_the_vnode_leader_and_the_executor_are_killed() {
    let args = ["--roles", "mnode,vnode,gateway"].map(String::from).into();
    let mut cluster =
        Cluster::start_with(ClusterOptions { args, proxies: false, ..Default::default() }).await;
    let mut executors =
        Vec::from(["a", "b"].map(|id| (id, Executor::join(&cluster.endpoints(), id, "", &[]))));
    let (session, receiver) = (Session(cluster.connect().await), Receiver::start());
    session.prepare("VGROUPS 1 REPLICA 3").await;
    let vgroup =
        number(&session.0, "SELECT vgroup_id FROM information_schema.ins_vgroups WHERE db_name = 'd'").await;
    let leaders = [cluster.leader(1).await, cluster.leader(vgroup as u32).await];
    let follower = (1..=3).find(|node| !leaders.contains(node)).unwrap();
    let session = Session(cluster.connect_to(follower).await);
    session.create("hook", &receiver, RETRY_FOR_EVER).await;
    session.run("ALTER INTEGRATION hook SET ('readTimeoutMs' = 1000) CHECK").await;
    receiver.answer(|_| Answer::Hang);
    let checks = receiver.requests().len();
    session.write(0..100).await;
    wait_for("a pack is in flight", || async { receiver.requests().len() > checks }).await;

    let owner = session.shown::<String>("hook", "executors").await.unwrap();
    cluster.kill(leaders[1]);
    executors.retain(|(id, _)| *id != owner);
    receiver.answer(|_| OK);
    cluster.leader(vgroup as u32).await;
    session.write(100..200).await;
    wait_for("all rows arrive", || async {
        let rows = receiver.accepted().into_iter().filter(|request| request.method == "POST");
        BTreeSet::from_iter(rows.map(|request| request.value())) == BTreeSet::from_iter(0..200)
    })
    .await;
    session.await_shown("hook", "executors", executors[0].0).await;
    session.await_count("hook", "lag_versions", 0).await;
    session.run("DISABLE INTEGRATION hook").await;
    session.await_event("hook", "LC_EVENT", "event", "STOPPED").await;
    session.run("DROP INTEGRATION hook").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_vnode_leader_loses_nothing() {
    let config = config_file(FAST_REPORTS);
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
    // The first session may have been on the killed node, and the SDK does not repeat a statement.
    Session(cluster.connect().await).write(400..500).await;
    receiver.await_values(0..500).await;
}
