use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use futures::future::join_all;
use model::Result;
use model::integration::SecretJson;
use model::rules::ProcessingStrategy::*;
use model::rules::SubmitStrategy::*;
use model::rules::{Call, Chain, Message, NodeId, QueueSettings, Queued, Route, RuleCatalog, Uuid};
use parking_lot::Mutex;
use rules::{Context, Node, NodeType, NodeTypes, Output, ScriptSettings};
use serde_json::json;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;

use super::*;
use crate::queue::loader::Loader;
use crate::queue::testing::{Server, message, settings};

/// What the nodes of a test share.
struct World {
    began: Instant,
    /// The node, the data and the second of each message that has reached an `end` node.
    ended: Mutex<Vec<(String, String, u64)>>,
    slot: Semaphore,
}

/// Does what the first word of a message's data says. A node whose name starts with `end` only records the message.
struct TestNode(Arc<World>);

#[async_trait]
impl Node for TestNode {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        if cx.node.name.starts_with("end") {
            self.0.ended.lock().push((
                cx.node.name.clone(),
                message.data.to_string(),
                self.0.began.elapsed().as_secs(),
            ));
            return Ok(Output::Done);
        }
        let mut words = message.data.split(' ');
        match (
            words.next().unwrap(),
            words.next().map(|seconds| Duration::from_secs(seconds.parse().unwrap())),
        ) {
            ("fail", _) if cx.node.name == "work" => return Err(Error::of(Code::NodeFailed)),
            ("panic", _) => panic!("a secret"),
            ("sleep", Some(time)) => sleep(time).await,
            ("queue", Some(time)) => {
                let _slot = self.0.slot.acquire().await;
                sleep(time).await;
            }
            ("save", _) => {
                let (originator, data) = (Arc::clone(&message.originator), Arc::clone(&message.data));
                cx.call(Call::SaveTelemetry { originator, ts_ns: None, data }).await?;
            }
            _ => {}
        }
        Ok(Output::success(message))
    }
}

struct Test {
    world: Arc<World>,
    server: Arc<Server>,
    loader: Loader,
    runner: Runner,
    stop: watch::Sender<Option<Instant>>,
}

/// A chain that passes `nodes` one after the other.
fn catalog(queue: &Arc<Queue>, nodes: &[&str]) -> Arc<RuleCatalog> {
    let node = |name: &&str| {
        let slow = "for (var end = Date.now() + 200; Date.now() < end;) {} return true;";
        let (kind, configuration) = match *name {
            "ack" => ("flow.TbAckNode", json!({})),
            "script" => ("script filter", json!({"jsScript": slow})),
            _ => ("test", json!({})),
        };
        json!({"type": kind, "name": name, "configuration": configuration})
    };
    let links = Vec::from_iter(
        (1..nodes.len()).map(|to| json!({"fromIndex": to - 1, "toIndex": to, "type": "Success"})),
    );
    let metadata =
        json!({"firstNodeIndex": 0, "nodes": Vec::from_iter(nodes.iter().map(node)), "connections": links});
    let chain = Chain {
        id: Uuid([2; 16]),
        name: "c".into(),
        owner: "root".into(),
        created_ms: 0,
        revision: 1,
        document: SecretJson(json!({"ruleChain": {"name": "c"}, "metadata": metadata}).to_string()),
        calls: Vec::new(),
    };
    Arc::new(RuleCatalog { revision: 1, queues: vec![Arc::clone(queue)], chains: vec![Arc::new(chain)] })
}

/// A message of the table `t` for each text. `DATABASE/TABLE:DATA` names another originator.
fn part(vgroup: u32, data: &[&str]) -> Part {
    let entry = |text: &&str| {
        let (originator, data) = text.split_once(':').unwrap_or(("d/t", text));
        let (database, table) = originator.split_once('/').unwrap();
        Entry::of(message(database, table, data))
    };
    Part {
        id: PartitionId { topic: "t".into(), vgroup },
        entries: Arc::new(data.iter().map(entry).collect()),
        reply: None,
    }
}

impl Test {
    async fn start(settings: QueueSettings) -> Self {
        Self::with_nodes(settings, &["work", "end"]).await
    }

    async fn with_nodes(settings: QueueSettings, nodes: &[&str]) -> Self {
        let queue = Arc::new(Queue {
            id: Uuid([1; 16]),
            name: "q".into(),
            mark: 1,
            created_ms: 0,
            revision: 1,
            settings,
            root: Some(Uuid([2; 16])),
            has_log: true,
            bindings: Vec::new(),
            start: Vec::new(),
        });
        let (server, shared) = Server::start();
        let world =
            Arc::new(World { began: Instant::now(), ended: Mutex::default(), slot: Semaphore::new(1) });
        let node_type: NodeType<Arc<World>> = NodeType {
            class: "test",
            alias: "test",
            build: |_, world| Ok(Box::new(TestNode(Arc::clone(world)))),
        };
        let types = NodeTypes::new(ScriptSettings::default()).with(&[node_type], Arc::clone(&world));
        let mut loader = Loader::new(Arc::clone(&shared), types);
        loader.load(catalog(&queue, nodes));
        loader.loaded().await;
        let monitor = Arc::new(Monitor::new(Arc::clone(&shared.context), &queue));
        monitor.set_assigned(&mut [part(1, &[]).id].iter());
        let detached = Arc::new(Detached::new(shared.workers.clone(), Arc::clone(&monitor)));
        let runner = Runner::new(shared, queue, monitor, detached);
        Self { world, server, loader, runner, stop: watch::Sender::new(None) }
    }

    async fn run_parts(&self, parts: &[Part]) -> Vec<Settled> {
        self.runner
            .run(parts, &Calls::new(Arc::clone(&self.runner.shared)), &Stop(self.stop.subscribe()))
            .await
    }

    async fn run(&self, data: &[&str]) -> Settled {
        self.run_parts(&[part(1, data)]).await.remove(0)
    }

    /// The data and the second of each message that has passed the chain.
    fn ended(&self) -> Vec<String> {
        self.world.ended.lock().iter().map(|(_, data, second)| format!("{data} at {second}")).collect()
    }

    fn second(&self) -> u64 {
        self.world.began.elapsed().as_secs()
    }

    fn last_error(&self) -> String {
        self.runner.monitor.status(None, None).last_error.unwrap_or_default()
    }
}

fn given_up(settled: &Settled) -> Vec<(usize, Code)> {
    settled.given_up.iter().map(|given_up| (given_up.index, given_up.error.code())).collect()
}

#[tokio::test(start_paused = true)]
async fn a_late_message_goes_on_only_if_the_strategy_keeps_it() {
    for (processing, expected) in
        [(SkipAllFailures, vec!["sleep 5 at 5"]), (SkipAllFailuresAndTimedOut, vec![])]
    {
        let test = Test::start(settings(Burst, processing)).await;
        let settled = test.run(&["sleep 5"]).await;
        assert_eq!(
            (given_up(&settled), settled.first_unsettled, test.second()),
            (vec![(0, Code::PackTimeout)], None, 2)
        );
        assert!(test.last_error().contains(r#"chain="c" node="work""#), "{}", test.last_error());
        sleep(Duration::from_secs(10)).await;
        assert_eq!(test.ended(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_names_its_node_and_a_panic_is_a_failure() {
    let test = Test::start(settings(Burst, SkipAllFailures)).await;
    let settled = test.run(&["fail", "panic", "fine"]).await;
    assert_eq!(given_up(&settled), [(0, Code::NodeFailed), (1, Error::internal("").code())]);
    for GivenUp { error, .. } in &settled.given_up {
        assert!(
            error.message().contains(r#"chain="c" node="work""#) && !error.message().contains("secret"),
            "{error}"
        );
    }
    assert_eq!(test.ended(), ["fine at 0"]);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(test.server.events.lock().len(), 2);
}

#[tokio::test]
async fn waiting_for_a_script_is_no_timeout() {
    rules::serve_if_script_process(Some("queue::runner::tests::waiting_for_a_script_is_no_timeout"));
    let settings = QueueSettings { pack_timeout_ms: 16, ..settings(Burst, SkipAllFailuresAndTimedOut) };
    let settled = Test::with_nodes(settings, &["script"]).await.run(&["1", "2"]).await;
    assert_eq!((given_up(&settled), settled.first_unsettled), (vec![], None));
}

#[tokio::test(start_paused = true)]
async fn packs_that_wait_in_line_do_not_time_out() {
    let test = Test::start(settings(Burst, SkipAllFailuresAndTimedOut)).await;
    let settled = join_all([test.run(&["queue 1"; 20]), test.run(&["queue 1"; 20])]).await;
    assert_eq!((settled[0].given_up.len(), settled[1].given_up.len(), test.second()), (0, 0, 40));
}

#[tokio::test(start_paused = true)]
async fn newer_messages_do_not_keep_a_hanging_one_from_timing_out() {
    let test = Test::start(settings(Sequential, SkipAllFailuresAndTimedOut)).await;
    let hanging = async { (given_up(&test.run(&["sleep 100"]).await), test.second()) };
    let (hanging, busy) = tokio::join!(hanging, test.run(&["sleep 1"; 20]));
    assert!(
        hanging.0 == [(0, Code::PackTimeout)] && hanging.1 < 5 && busy.given_up.is_empty(),
        "{hanging:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_pack_larger_than_the_running_limit_keeps_its_order() {
    let test = Test::start(settings(Burst, SkipAllFailures)).await;
    let data = Vec::from_iter((0..5_000).map(|n| format!("save 0 {n}")));
    assert!(test.run(&Vec::from_iter(data.iter().map(String::as_str))).await.given_up.is_empty());
    let batches = test.server.batches.lock();
    assert!(batches.concat() == data && batches.len() < 50, "{} batches", batches.len());
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_the_server_skips_nothing() {
    let test = Test::start(settings(Burst, SkipAllFailuresAndTimedOut)).await;
    let back = Instant::now() + Duration::from_secs(100);
    *test.server.answer.lock() = Box::new(move |batch| match Instant::now() < back {
        true => Err(Error::of(Code::NotLeader)),
        false => Ok(vec![Ok(model::rules::Reply::Done); batch.len()]),
    });
    let shown = async {
        sleep(Duration::from_secs(50)).await;
        test.last_error()
    };
    let (settled, shown) = tokio::join!(test.run(&["save"]), shown);
    assert_eq!((given_up(&settled), test.ended().len()), (vec![], 1));
    assert!(shown.contains("no leader"), "{shown}");
}

#[tokio::test(start_paused = true)]
async fn a_stop_leaves_running_and_unsubmitted_messages_unsettled() {
    let test = Test::start(settings(Sequential, SkipAllFailures)).await;
    test.stop.send_replace(Some(Instant::now() + Duration::from_secs(1)));
    let settled = test.run(&["fine", "sleep 2", "fine"]).await;
    assert_eq!((given_up(&settled), settled.first_unsettled), (vec![], Some(1)));
    sleep(Duration::from_secs(10)).await;
    assert_eq!(test.ended(), ["fine at 0"]);
}

#[tokio::test(start_paused = true)]
async fn tenants_run_in_parallel_and_their_tables_do_not() {
    let data = ["d/a:sleep 1 da", "d/b:sleep 1 db", "e/a:sleep 1 ea"];
    for (submit, expected) in [(SequentialByOriginator, 1), (SequentialByTenant, 2), (Sequential, 3)] {
        let test = Test::start(settings(submit, SkipAllFailures)).await;
        test.run(&data).await;
        assert_eq!((test.ended().len(), test.second()), (3, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_message_leaves_its_pack() {
    let test = Test::with_nodes(settings(Sequential, RetryAll), &["ack", "work", "end"]).await;
    let settled = test.run(&["sleep 9", "fail", "sleep 900"]).await;
    assert_eq!((given_up(&settled), settled.first_unsettled, test.second()), (vec![], None, 0));
    assert!(test.last_error().contains("outside its pack"), "{}", test.last_error());
    sleep(Duration::from_secs(1_000)).await;
    assert_eq!(test.ended(), ["sleep 9 at 9"]);
    assert!(test.last_error().contains("cancelled after 10 minutes"), "{}", test.last_error());
}

#[tokio::test(start_paused = true)]
async fn a_new_chain_frees_a_stuck_partition_and_leaves_running_messages_alone() {
    let settings = QueueSettings { retries: 0, pack_timeout_ms: 100_000, ..settings(Burst, RetryFailed) };
    let mut test = Test::start(settings).await;
    let mut loader = std::mem::replace(
        &mut test.loader,
        Loader::new(Arc::clone(&test.runner.shared), NodeTypes::new(ScriptSettings::default())),
    );
    let is_stuck = || test.runner.monitor.status(None, None).partitions[0].is_stuck();
    let replace = async {
        sleep(Duration::from_millis(20_500)).await;
        assert!(is_stuck());
        loader.load(catalog(&test.runner.queue, &["corrected", "end 2"]));
        loader.loaded().await;
    };
    let other = [part(2, &["sleep 30"])];
    tokio::join!(test.run(&["fail"]), test.run_parts(&other), replace);
    assert_eq!(
        *test.world.ended.lock(),
        [("end 2".into(), "fail".into(), 21), ("end".into(), "sleep 30".into(), 30)]
    );
    assert!(!is_stuck());
}

#[tokio::test(start_paused = true)]
async fn a_stored_message_waits_for_the_catalog_that_has_its_node() {
    let mut test = Test::with_nodes(settings(Burst, SkipAllFailures), &["new", "end"]).await;
    let node: NodeId = test.loader.version.as_ref().unwrap().chains.nodes().next().unwrap().id;
    test.loader.load(catalog(&test.runner.queue, &["end"]));
    test.loader.loaded().await;
    let version = test.runner.shared.active.current().await;
    let (queue, monitor) = (Arc::clone(&test.runner.queue), Arc::clone(&test.runner.monitor));
    let environment = Arc::new(Environment {
        version,
        queue,
        calls: Calls::new(Arc::clone(&test.runner.shared)),
        monitor,
        journal: Arc::default(),
        number: 1,
    });
    let route = Route { after: Some((node, "Success".into())), ..Route::default() };
    let queued = Queued { message: message("d", "t", "stored"), route };
    let job = Job::new(0, Ok(queued), &environment, &test.runner.detached, Instant::now());
    let arrive = async {
        sleep(Duration::from_millis(100)).await;
        test.loader.load(catalog(&test.runner.queue, &["new", "end"]));
        test.loader.loaded().await;
    };
    assert!(tokio::join!(job, arrive).0.result.is_ok());
    assert_eq!(test.ended(), ["stored at 0"]);
}

#[tokio::test(start_paused = true)]
async fn a_shared_pack_has_one_order_and_drops_a_partition_that_has_moved() {
    let test = Test::start(settings(Sequential, SkipAllFailures)).await;
    let moved = Part { reply: Some(oneshot::channel().0), ..part(2, &["moved"]) };
    let settled = test.run_parts(&[part(1, &["sleep 1", "fail"]), moved, part(3, &["fail", "last"])]).await;
    let results = Vec::from_iter(settled.iter().map(|settled| (given_up(settled), settled.first_unsettled)));
    let failed = |index| vec![(index, Code::NodeFailed)];
    assert_eq!(results, [(failed(1), None), (vec![], Some(0)), (failed(0), None)]);
    assert_eq!(test.ended(), ["sleep 1 at 1", "last at 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_answer_succeeds_within_the_pack_timeout_and_is_repeated_beyond_it() {
    let patient = QueueSettings { pack_timeout_ms: 20_000, retries: 1, ..settings(Burst, RetryTimedOut) };
    let test = Test::start(patient.clone()).await;
    let settled = test.run(&["sleep 15"]).await;
    assert_eq!((given_up(&settled), settled.first_unsettled), (vec![], None));
    assert_eq!(test.ended(), ["sleep 15 at 15"]);

    let test = Test::start(patient).await;
    assert_eq!(given_up(&test.run(&["sleep 25"]).await), [(0, Code::PackTimeout)]);
    assert_eq!(test.second() / 20, 2, "two attempts have timed out");
}

#[tokio::test(start_paused = true)]
async fn a_failed_chain_is_initialized_again_until_it_works() {
    let mut test = Test::start(settings(Burst, SkipAllFailures)).await;
    let is_broken = Arc::new(AtomicBool::new(true));
    let node_type: NodeType<(Arc<World>, Arc<AtomicBool>)> = NodeType {
        class: "test",
        alias: "test",
        build: |_, (world, is_broken)| {
            if is_broken.load(Ordering::SeqCst) {
                return Err(Error::of(Code::NodeConfig));
            }
            Ok(Box::new(TestNode(Arc::clone(world))))
        },
    };
    let environment = (Arc::clone(&test.world), Arc::clone(&is_broken));
    let types = NodeTypes::new(ScriptSettings::default()).with(&[node_type], environment);
    test.loader = Loader::new(Arc::clone(&test.runner.shared), types);
    test.loader.load(catalog(&test.runner.queue, &["end"]));

    // No further catalog arrives, so each later version is a new attempt.
    for is_working in [false, false, true] {
        is_broken.store(!is_working, Ordering::SeqCst);
        tokio::time::timeout(Duration::from_mins(10), test.loader.loaded()).await.unwrap();
        assert_eq!(test.loader.version.as_ref().unwrap().chains.failed().is_empty(), is_working);
        assert_eq!(test.run(&["fine"]).await.given_up.is_empty(), is_working);
    }
    assert_eq!(test.ended().len(), 1);
}
