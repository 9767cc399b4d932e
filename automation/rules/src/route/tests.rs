use std::assert_matches;

use model::Code;
use model::rules::{ChainCompiler as _, ChainLevel, Import, RuleCatalog};
use serde_json::{Value, json};

use super::*;
use crate::Compiler;
use crate::fixtures::{catalog, chain_file, import_of, node_json, types};
use crate::testing::{NOW_MS, TestServices, message};

const S: &str = SUCCESS;

fn probe(name: &str, configuration: Value) -> Value {
    node_json(name, "probe", configuration)
}

fn plain(name: &str) -> Value {
    probe(name, json!({}))
}

fn with(mut node: Value, key: &str, value: Value) -> Value {
    node[key] = value;
    node
}

fn call(target: &str) -> Value {
    node_json("call", "rule chain", json!({"ruleChainId": target}))
}

struct World {
    catalog: RuleCatalog,
    chains: Chains,
    services: TestServices,
}

/// What a message has caused.
struct Trace {
    outcome: Outcome,
    /// The probes in order, separated by spaces.
    visited: String,
    enqueued: Vec<Queued>,
    calls: Vec<Call>,
}

impl World {
    /// The first chain is the root.
    fn new(files: &[Value]) -> Self {
        let part = |key| Vec::from_iter(files.iter().map(|file| &file[key]));
        let file = json!({"ruleChains": part("ruleChain"), "metadata": part("metadata")}).to_string();
        let mut catalog = catalog();
        let import = Import { stubs_unsupported: true, ..import_of(&catalog) };
        let imported = Compiler::new(types()).import(&file, &import).unwrap();
        Arc::make_mut(&mut catalog.queues[0]).root = Some(imported.chains[0].id);
        catalog.chains = imported.chains.into_iter().map(Arc::new).collect();
        let chains = Chains::compile(&catalog, None, &types(), 1_000);
        Self { catalog, chains, services: TestServices::default() }
    }

    fn of(nodes: impl IntoIterator<Item = Value>, links: &[(usize, &str, usize)]) -> Self {
        Self::new(&[chain_file("a", nodes, links)])
    }

    fn change(&mut self, change: impl FnOnce(&mut RuleCatalog)) {
        change(&mut self.catalog);
        self.chains = Chains::compile(&self.catalog, Some(&self.chains), &types(), 1_000);
    }

    fn enqueuing(mut self) -> Self {
        self.change(|catalog| Arc::make_mut(&mut catalog.queues[0]).settings.enqueues_fanout = true);
        self
    }

    async fn run(&self) -> Trace {
        self.resume(fresh(), &Progress::default()).await
    }

    async fn resume(&self, queued: Queued, progress: &Progress) -> Trace {
        let outcome = self.chains.process(queued, &self.catalog.queues[0], &self.services, progress).await;
        let calls = self.services.take_calls();
        let (mut visited, mut enqueued) = (Vec::new(), Vec::new());
        for call in calls.clone() {
            match call {
                Call::Device { name, .. } => visited.push(name),
                Call::Enqueue { queued, .. } => enqueued.push(*queued),
                _ => {}
            }
        }
        Trace { outcome, visited: visited.join(" "), enqueued, calls }
    }
}

impl Trace {
    fn succeeded(&self) -> &str {
        assert_matches!(self.outcome, Outcome::Success, "{:?}", self.outcome);
        &self.visited
    }

    fn failure(&self) -> (&str, &str, Code) {
        let Outcome::Failed(failure) = &self.outcome else { panic!("{:?}", self.outcome) };
        (&failure.chain, &failure.node, failure.error.code())
    }
}

fn fresh() -> Queued {
    Queued { message: message("{}"), route: Route::default() }
}

#[tokio::test]
async fn relations_are_compared_without_case_and_others_end_the_message() {
    let nodes =
        [probe("x", json!({"relations": ["hot", "ÜBER", "none"]})), plain("y"), plain("z"), plain("cold")];
    let world = World::of(nodes, &[(0, "HOT", 1), (0, "Hot", 1), (0, "über", 2), (0, "Cold", 3)]);
    assert_eq!(world.run().await.succeeded(), "x y z");
}

#[tokio::test]
async fn a_failure_fails_the_message_unless_it_is_connected() {
    let nodes = [probe("x", json!({"fails": true})), plain("y")];
    assert_eq!(World::of(nodes.clone(), &[(0, S, 1)]).run().await.failure(), ("a", "x", Code::NodeFailed));
    let trace = World::of(nodes, &[(0, "failure", 1)]).run().await;
    assert_eq!(trace.succeeded(), "x y");
    assert_matches!(&trace.calls[1], Call::Device { database: error, .. } if error == "broken");

    let chosen = World::of([probe("x", json!({"relations": ["Failure"]}))], &[]);
    assert_eq!(chosen.run().await.failure(), ("a", "x", Code::NodeFailed));
    let stub = World::of([node_json("sms", "sms.TbSendSmsNode", json!({}))], &[]);
    assert_eq!(stub.run().await.failure(), ("a", "sms", Code::NodeUnsupported));
    let unresolved = World::of(
        [node_json("call", "rule chain", json!({"ruleChainId": "gone"})), plain("y")],
        &[(0, "Failure", 1)],
    );
    let trace = unresolved.run().await;
    assert_matches!(&trace.calls[0], Call::Device { database: error, .. } if error.contains("ruleChainId=gone"));
}

#[tokio::test]
async fn nodes_without_their_side_effect_pass_the_message_on() {
    for kind in ["device profile", "calculated fields", "synchronization start", "synchronization end"] {
        let nodes = [node_json("first", kind, json!({})), plain("y"), plain("alarm")];
        assert_eq!(World::of(nodes, &[(0, S, 1), (0, "Alarm Created", 2)]).run().await.succeeded(), "y");
    }
}

#[tokio::test(start_paused = true)]
async fn branches_run_concurrently_and_to_their_end_when_one_fails() {
    let nodes = [plain("x"), probe("slow", json!({"sleepMs": 9})), probe("bad", json!({"fails": true}))];
    let trace = World::of(nodes, &[(0, S, 1), (0, S, 2)]).run().await;
    assert_eq!((trace.failure().1, &*trace.visited), ("bad", "x bad slow"));
}

#[tokio::test]
async fn a_nested_chain_returns_by_the_name_of_its_output_node() {
    let outer = chain_file("a", [call("b"), plain("hot"), plain("other")], &[(0, "Hot", 1), (0, S, 2)]);
    let inner = chain_file("b", [plain("in"), node_json("Hot", "output", json!({}))], &[(0, S, 1)]);
    assert_eq!(World::new(&[outer, inner.clone()]).run().await.succeeded(), "in hot");
    assert_eq!(World::new(&[inner]).run().await.succeeded(), "in");
}

#[tokio::test]
async fn loops_of_chains_and_of_nodes_fail() {
    let chains = [chain_file("a", [call("b")], &[]), chain_file("b", [call("a")], &[])];
    assert_eq!(World::new(&chains).run().await.failure(), ("a", "call", Code::ChainLoop));
    assert_eq!(World::of([call("a")], &[]).run().await.failure(), ("a", "call", Code::ChainLoop));
    let trace = World::of([plain("x"), plain("y")], &[(0, S, 1), (1, S, 0)]).run().await;
    assert_eq!((trace.failure().2, trace.calls.len()), (Code::TooManyNodes, 1_000));
}

#[tokio::test]
async fn a_loop_with_branches_does_not_multiply_even_through_the_queue() {
    let world =
        World::of([plain("x"), plain("y"), plain("z")], &[(0, S, 1), (0, S, 2), (1, S, 0), (2, S, 0)]);
    let trace = world.run().await;
    assert!(trace.failure().2 == Code::TooManyNodes && trace.calls.len() <= 1_000);
    let (world, mut waiting, mut messages) = (world.enqueuing(), vec![fresh()], 0);
    while let Some(queued) = waiting.pop() {
        waiting.extend(world.resume(queued, &Progress::default()).await.enqueued);
        messages += 1;
        assert!(messages <= 1_000);
    }
}

#[tokio::test]
async fn each_part_of_a_split_has_its_own_count_and_the_parts_are_bounded() {
    let split = |copies: usize| World::of([probe("x", json!({"copies": copies})), plain("y")], &[(0, S, 1)]);
    let trace = split(2_000).run().await;
    assert_eq!(trace.succeeded().matches('y').count(), 2_000);
    assert_eq!(split(router::BRANCHES_MAX + 1).run().await.failure(), ("a", "x", Code::RuleLimit));
}

#[tokio::test]
async fn enqueued_branches_go_on_at_their_own_nodes() {
    let nodes = [plain("x"), plain("y"), plain("z"), plain("end")];
    let world = World::of(nodes, &[(0, S, 1), (0, S, 2), (2, S, 3)]).enqueuing();
    let trace = world.run().await;
    assert_eq!(trace.succeeded(), "x");
    let [y, z] = <[Queued; 2]>::try_from(trace.enqueued).unwrap();
    assert_ne!(y.message.id, z.message.id);
    assert_eq!(world.resume(y, &Progress::default()).await.succeeded(), "y");
    assert_eq!(world.resume(z, &Progress::default()).await.succeeded(), "z end");
}

#[tokio::test]
async fn a_checkpoint_keeps_callers_and_count_and_outlasts_a_change() {
    let checkpoint = node_json("later", "checkpoint", json!({"queueName": "Main"}));
    let output = node_json("Out", "output", json!({}));
    let outer = chain_file("a", [call("b"), plain("back")], &[(0, "Out", 1)]);
    let world =
        World::new(&[outer.clone(), chain_file("b", [checkpoint.clone(), output.clone()], &[(0, S, 1)])]);
    let mut trace = world.run().await;
    let queued = trace.enqueued.remove(0);
    assert_eq!((trace.succeeded(), queued.route.executions), ("", 2));

    let moved = chain_file("b", [plain("new"), output, checkpoint], &[(2, S, 1)]);
    let changed = World::new(&[outer.clone(), moved]);
    assert_eq!(changed.resume(queued.clone(), &Progress::default()).await.succeeded(), "back");
    let deleted = World::new(&[outer, chain_file("b", [plain("new")], &[])]);
    assert_eq!(deleted.resume(queued, &Progress::default()).await.failure(), ("b", "", Code::RuleNotExist));
}

#[tokio::test]
async fn a_stored_message_runs_all_remaining_nodes_or_fails_after_any_change_of_its_chains() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    // Each chain calls the next, and the last stores the message. A change leaves that node, moves it or renames it.
    let chain = |level: usize, change: usize| {
        let (mut node, relation) = match NAMES.get(level + 1) {
            Some(next) => (call(next), "Out"),
            None => (node_json("later", "checkpoint", json!({"queueName": "Main"})), S),
        };
        if change == 2 {
            node["name"] = json!("renamed");
        }
        let (mut nodes, first) =
            (vec![node, plain(NAMES[level]), node_json("Out", "output", json!({}))], change % 2);
        if change == 1 {
            nodes.insert(0, plain("new"));
        }
        chain_file(NAMES[level], nodes, &[(first, relation, first + 1), (first + 1, S, first + 2)])
    };
    let queued = World::new(&[chain(0, 0), chain(1, 0), chain(2, 0)]).run().await.enqueued.remove(0);
    for case in 0..27_usize {
        let changes = [case % 3, case / 3 % 3, case / 9];
        let world = World::new(&[0, 1, 2].map(|level| chain(level, changes[level])));
        let trace = world.resume(queued.clone(), &Progress::default()).await;
        let gone = changes.iter().rposition(|change| *change == 2);
        let reached = Vec::from_iter(NAMES[gone.map_or(0, |level| level + 1)..].iter().rev().copied());
        assert_eq!(trace.visited, reached.join(" "), "{changes:?}");
        match gone {
            Some(level) => assert_eq!(trace.failure(), (NAMES[level], "", Code::RuleNotExist), "{changes:?}"),
            None => assert_eq!(trace.succeeded(), "c b a", "{changes:?}"),
        }
    }
}

#[tokio::test]
async fn a_stored_message_fails_if_any_node_of_its_route_is_gone() {
    let checkpoint = node_json("later", "checkpoint", json!({"queueName": "Main"}));
    let inner = chain_file("b", [checkpoint, node_json("Out", "output", json!({}))], &[(0, S, 1)]);
    let world = World::new(&[chain_file("a", [call("b"), plain("back")], &[(0, "Out", 1)]), inner]);
    let queued = world.run().await.enqueued.remove(0);
    let known = queued.route.callers[0];
    let unknown = model::rules::NodeId { node: !known.node, ..known };
    for gone in [unknown, model::rules::NodeId { chain: model::rules::Uuid([0xee; 16]), ..known }] {
        for route in [
            Route { after: Some((gone, S.to_owned())), ..Route::default() },
            Route { before: Some(Target { node: gone, is_singleton: false }), ..Route::default() },
            Route { callers: vec![gone], ..queued.route.clone() },
        ] {
            let trace = world.resume(Queued { route, ..queued.clone() }, &Progress::default()).await;
            assert_eq!(trace.failure().2, Code::RuleNotExist);
        }
    }
}

#[tokio::test]
async fn a_singleton_gets_its_messages_through_one_partition_if_there_are_other_executors() {
    let mut world = World::of([plain("x"), with(plain("one"), "singletonMode", true.into())], &[(0, S, 1)]);
    assert_eq!(world.run().await.succeeded(), "x one");
    world.services.is_only_executor = false;
    let queued = world.run().await.enqueued.remove(0);
    let other = queued.message.clone().with_originator(crate::testing::device("d2"));
    assert_eq!(queued.partition_key(), Queued { message: other, ..queued.clone() }.partition_key());
    assert_eq!(world.resume(queued, &Progress::default()).await.succeeded(), "one");
}

#[tokio::test(start_paused = true)]
async fn the_last_and_the_slowest_node_are_known() {
    let world = World::of([probe("slow", json!({"sleepMs": 9})), plain("y")], &[(0, S, 1)]);
    let progress = Progress::default();
    let (_, running) = tokio::join!(biased; world.resume(fresh(), &progress), async { progress.last_node() });
    assert_eq!(world.chains.node(running.unwrap()).unwrap().name, "slow");
    assert_eq!(world.chains.timings(world.catalog.queues[0].id)[0].node.name, "slow");
}

#[tokio::test(start_paused = true)]
async fn a_message_is_acknowledged_when_its_other_branches_have_succeeded() {
    let world = |fails: bool| {
        let side = probe("side", json!({"sleepMs": 5, "fails": fails}));
        let nodes = [plain("x"), node_json("ack", "acknowledge", json!({})), side];
        let nodes = nodes.into_iter().chain([probe("slow", json!({"sleepMs": 9})), plain("end")]);
        World::of(nodes, &[(0, S, 1), (0, S, 2), (1, S, 3), (3, S, 4)])
    };
    let (good, progress, started) = (world(false), Progress::default(), Instant::now());
    let pack = std::future::poll_fn(|_| match progress.is_acknowledged() {
        true => std::task::Poll::Ready(started.elapsed()),
        false => std::task::Poll::Pending,
    });
    let (trace, waited) = tokio::join!(biased; good.resume(fresh(), &progress), pack);
    assert_eq!((trace.succeeded(), waited), ("x side slow end", Duration::from_millis(5)));

    let progress = Progress::default();
    assert_eq!(world(true).resume(fresh(), &progress).await.failure().1, "side");
    assert!(!progress.is_acknowledged());
}

#[tokio::test]
async fn a_chain_that_cannot_be_initialized_fails_its_messages_and_the_others_keep_their_nodes() {
    let mut world = World::new(&[chain_file("a", [call("b")], &[]), chain_file("b", [plain("x")], &[])]);
    let first = |world: &World| std::ptr::from_ref(world.chains.nodes().next().unwrap());
    let before = first(&world);
    world.change(|catalog| Arc::make_mut(&mut catalog.chains[1]).document.0 = "{}".to_owned());
    assert_eq!((world.chains.failed().len(), first(&world)), (1, before));
    assert_eq!(world.run().await.failure(), ("b", "", Code::ChainFile));
    world.change(|catalog| Arc::make_mut(&mut catalog.queues[0]).root = None);
    assert_matches!(world.run().await.outcome, Outcome::Unrouted);
}

#[tokio::test]
async fn debug_settings_choose_the_recorded_executions() {
    for (settings, fails, expected) in [
        (json!({"allEnabled": true}), false, 2),
        (json!({"failuresEnabled": true}), false, 0),
        (json!({"failuresEnabled": true}), true, 2),
        (json!({"allEnabledUntil": NOW_MS + 3_600_000}), false, 2),
        (json!({"allEnabledUntil": NOW_MS - 1}), true, 0),
    ] {
        let node = with(probe("x", json!({"fails": fails})), "debugSettings", settings.clone());
        let calls = World::of([node], &[]).run().await.calls;
        assert_eq!(
            calls.iter().filter(|call| matches!(call, Call::Debug(_))).count(),
            expected,
            "{settings}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn with_branches_the_last_node_is_one_that_still_runs() {
    let nodes = [plain("x"), probe("slow", json!({"sleepMs": 9})), plain("quick")];
    let (world, progress) = (World::of(nodes, &[(0, S, 1), (0, S, 2)]), Progress::default());
    assert!(tokio::time::timeout(Duration::from_millis(5), world.resume(fresh(), &progress)).await.is_err());
    assert_eq!(world.chains.node(progress.last_node().unwrap()).unwrap().name, "slow");
}

#[tokio::test]
async fn an_alarm_event_reaches_an_alarm_node_only_behind_a_check_of_its_type() {
    let script = |source: &str| node_json("if", "script filter", json!({"jsScript": source}));
    let alarms =
        ["create alarm", "clear alarm"].map(|kind| node_json("n", kind, json!({"alarmType": "Hot"})));
    let firsts = [
        (script("return !(msg.temperature > 50);"), "True", false),
        (script("return msgType == 'ENTITY_CREATED';"), "True", true),
        (node_json("if", "message type filter", json!({"messageTypes": ["ENTITY_CREATED"]})), "True", true),
        (node_json("if", "message type switch", json!({})), "Entity Created", true),
    ];
    let mut event = Message { kind: "ENTITY_CREATED".into(), ..message(r#"{"type":"Dry"}"#) };
    event.metadata.set(ALARM_EVENT_KEY, event.id.to_string());
    for (first, relation, is_reached) in firsts {
        for alarm in &alarms {
            let links = [(0, relation, 1)];
            let direct = World::of([first.clone(), alarm.clone()], &links);
            let nested = World::new(&[
                chain_file("a", [first.clone(), call("b")], &links),
                chain_file("b", [alarm.clone()], &[]),
            ]);
            for world in [direct, nested] {
                let queued = Queued { message: event.clone(), ..fresh() };
                let calls = world.resume(queued, &Progress::default()).await.calls;
                assert_eq!(calls.iter().any(|call| matches!(call, Call::Alarm(_))), is_reached, "{first}");
            }
        }
    }
}

#[tokio::test]
async fn messages_keep_their_order_however_many_scripts_they_pass() {
    let script = |source: &str| node_json("if", "script filter", json!({"jsScript": source}));
    let nodes = [
        node_json("has", "message type filter", json!({"messageTypes": ["SCRIPTED"]})),
        script("return msg > 1;"),
        script("return msg > 2;"),
        plain("0"),
        plain("1"),
        plain("2"),
        plain("3"),
    ];
    let links =
        [(0, "False", 3), (0, "True", 1), (1, "False", 4), (1, "True", 2), (2, "False", 5), (2, "True", 6)];
    let (world, progress) = (World::of(nodes, &links), Progress::default());
    let paths = Vec::from_iter((0..200_u32).map(|n| (n * n / 7 + 3) % 4).map(|path| path.to_string()));
    let run = |path: &String| {
        let kind = if path == "0" { "PLAIN" } else { "SCRIPTED" };
        let queued = Queued { message: Message { kind: kind.into(), ..message(path) }, ..fresh() };
        world.chains.process(queued, &world.catalog.queues[0], &world.services, &progress)
    };
    let outcomes = join_all(paths.iter().map(run)).await;
    assert!(outcomes.iter().all(|outcome| matches!(outcome, Outcome::Success)));
    let visited = world.services.take_calls().into_iter().map(|call| match call {
        Call::Device { name, .. } => name,
        other => panic!("{other:?}"),
    });
    assert_eq!(Vec::from_iter(visited), paths);
}

#[tokio::test]
async fn a_row_has_nested_values_unless_it_can_reach_an_older_chain() {
    let store = node_json("store", "checkpoint", json!({}));
    let files =
        [chain_file("a", [call("b")], &[]), chain_file("b", [with(store, "queueName", "Main".into())], &[])];
    let mut row = fresh();
    row.message.data = r#"{"gps":"{\"speed\":120}"}"#.into();
    row.message.metadata.set("tm_topic", "readings");
    for (older, expected) in
        [(None, r#"{"gps":{"speed":120}}"#), (Some(0), &row.message.data), (Some(1), &row.message.data)]
    {
        let mut world = World::new(&files);
        if let Some(index) = older {
            let import = Import { level: ChainLevel::Legacy, ..import_of(&world.catalog) };
            let chain =
                Compiler::new(types()).import(&files[index].to_string(), &import).unwrap().chains.remove(0);
            world.change(|catalog| catalog.chains[index] = Arc::new(chain));
        }
        let trace = world.resume(row.clone(), &Progress::default()).await;
        assert_eq!(&*trace.enqueued[0].message.data, expected, "{older:?}");
        let again = Compiler::new(types()).import(&files[0].to_string(), &import_of(&world.catalog)).unwrap();
        assert_eq!(again.warnings.iter().any(|text| text.contains("of level 11")), older == Some(1));
    }
}
