//! Retries packs and dead letters in every strategy. Alarms and crossings must be those of one pass without a failure.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use model::Result;
use model::integration::SecretJson;
use model::rules::ProcessingStrategy::*;
use model::rules::SubmitStrategy::*;
use model::rules::{Chain, Message, QueueSettings, RuleCatalog, Uuid};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rules::{Context, Node, NodeType, NodeTypes, Output, ScriptSettings};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::*;
use crate::queue::loader::Loader;
use crate::queue::testing::{Server, message, settings};

const SUBMITS: [SubmitStrategy; 5] = [Burst, Batch, Sequential, SequentialByOriginator, SequentialByTenant];
const PROCESSINGS: [ProcessingStrategy; 6] = [
    SkipAllFailures,
    SkipAllFailuresAndTimedOut,
    RetryAll,
    RetryFailed,
    RetryTimedOut,
    RetryFailedAndTimedOut,
];

/// A high reading raises an alarm, and is inside the geofence.
#[derive(Clone, Copy, Debug, Default)]
struct Reading {
    device: u8,
    is_high: bool,
    /// How often it fails before the stateful nodes, and how often in the webhook behind them.
    fails_before: u32,
    fails_after: u32,
    /// Whether the webhook hangs instead of failing.
    hangs: bool,
}

/// The reading, the relation, and the number of the alarm among those of its device.
type Notification = (usize, String, Option<usize>);

struct World {
    server: Arc<Server>,
    readings: Mutex<Vec<Reading>>,
    notified: Mutex<BTreeSet<Notification>>,
}

/// The filter at the start, or the webhook behind the relation that it is named after.
struct TestNode(Arc<World>);

#[async_trait]
impl Node for TestNode {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let (index, is_filter) = (usize::try_from(message.ts_ns).unwrap(), cx.node.name == "filter");
        let (reading, fails) = {
            let reading = &mut self.0.readings.lock()[index];
            let left = if is_filter { &mut reading.fails_before } else { &mut reading.fails_after };
            let fails = std::mem::replace(left, left.saturating_sub(1)) > 0;
            (*reading, fails)
        };
        if fails {
            if reading.hangs {
                sleep(Duration::from_mins(5)).await;
            }
            return Err(Error::of(Code::DeliveryFailed));
        }
        if is_filter {
            return Ok(Output::verdict(message, reading.is_high));
        }
        let (data, alarms) = (message.data.parse::<Value>().unwrap(), self.0.server.alarms.lock());
        let mut own = alarms.iter().filter(|alarm| alarm.originator == message.originator);
        let alarm = own.position(|alarm| data["id"]["id"] == alarm.id.to_string());
        self.0.notified.lock().insert((index, cx.node.name.clone(), alarm));
        Ok(Output::Done)
    }
}

fn alarm_chain() -> Value {
    let stateful =
        [json!({"type": "create alarm", "name": "create"}), json!({"type": "clear alarm", "name": "clear"})];
    chain(&stateful, [1, 2], &[(1, "Created"), (1, "Updated"), (1, "False"), (2, "Cleared"), (2, "False")])
}

fn geofence_chain() -> Value {
    let configuration =
        json!({"fetchPerimeterInfoFromMessageMetadata": false, "polygonsDefinition": "[[0,0],[2,2]]"});
    let stateful =
        [json!({"type": "gps geofencing events", "name": "fence", "configuration": configuration})];
    chain(&stateful, [1, 1], &[(1, "Entered"), (1, "Left"), (1, "Success")])
}

fn chain(stateful: &[Value], [high, low]: [usize; 2], webhooks: &[(usize, &str)]) -> Value {
    let link = |from, relation: &str, to| json!({"fromIndex": from, "toIndex": to, "type": relation});
    let mut nodes = [&[json!({"type": "test", "name": "filter"})], stateful].concat();
    let mut links = vec![link(0, "True", high), link(0, "False", low)];
    for &(from, relation) in webhooks {
        links.push(link(from, relation, nodes.len()));
        nodes.push(json!({"type": "test", "name": relation}));
    }
    json!({"ruleChain": {"name": "c"}, "metadata": {"firstNodeIndex": 0, "nodes": nodes, "connections": links}})
}

/// Runs the readings as one pack, and retries the dead letters until none is left.
async fn run(document: &Value, settings: QueueSettings, readings: &[Reading]) -> Arc<World> {
    rules::serve_if_script_process(Some("queue::runner::tests::waiting_for_a_script_is_no_timeout"));
    // The alarm nodes of a process share their locks. While another test held one, the paused clock would run to the timeout.
    static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = TURN.lock().await;
    let (server, shared) = Server::start();
    let world =
        Arc::new(World { server, readings: Mutex::new(readings.to_vec()), notified: Mutex::default() });
    let queue =
        Arc::new(Queue { root: Some(Uuid([2; 16])), ..Queue::new(Uuid([1; 16]), "q".into(), 1, settings) });
    let chain = Arc::new(Chain {
        id: Uuid([2; 16]),
        name: "c".into(),
        owner: "root".into(),
        created_ms: 0,
        revision: 1,
        document: SecretJson(document.to_string()),
        calls: Vec::new(),
    });
    let node_type: NodeType<Arc<World>> = NodeType {
        class: "test",
        alias: "test",
        build: |_, world| Ok(Box::new(TestNode(Arc::clone(world)))),
    };
    let types = NodeTypes::new(ScriptSettings::default()).with(&[node_type], Arc::clone(&world));
    let mut loader = Loader::new(Arc::clone(&shared), types);
    loader.load(Arc::new(RuleCatalog { revision: 1, queues: vec![Arc::clone(&queue)], chains: vec![chain] }));
    loader.loaded().await;
    let monitor = Arc::new(Monitor::new(Arc::clone(&shared.context), &queue));
    let detached = Arc::new(Detached::new(shared.workers.clone(), Arc::clone(&monitor)));
    let (calls, stop) = (Calls::new(Arc::clone(&shared)), watch::Sender::new(None));
    let runner = Runner::new(shared, queue, monitor, detached);

    let entry = |(ts_ns, reading): (i64, &Reading)| {
        let data = json!({"latitude": if reading.is_high { 1 } else { 5 }, "longitude": 1}).to_string();
        Entry::of(Message { ts_ns, ..message("d", &reading.device.to_string(), &data) })
    };
    let mut entries = Vec::from_iter((0..).zip(readings).map(entry));
    while !entries.is_empty() {
        let id = PartitionId { topic: "t".into(), vgroup: 1 };
        let parts = [Part { id, entries: Arc::new(entries.clone()), reply: None }];
        let letters = runner.run(&parts, &calls, &Stop(stop.subscribe())).await.remove(0).given_up;
        let retried = |letter: &GivenUp| Entry::of(entries[letter.index].for_retry(letter).unwrap().message);
        entries = letters.iter().map(retried).collect();
    }
    world
}

/// Whether each alarm of each device is active.
fn alarms_of(world: &World) -> BTreeMap<String, Vec<bool>> {
    let mut alarms = BTreeMap::<_, Vec<_>>::new();
    for alarm in world.server.alarms.lock().iter() {
        alarms.entry(alarm.originator.name.clone()).or_default().push(alarm.clear_ms.is_none());
    }
    alarms
}

/// Each strategy with readings of two devices, whose webhook is down for up to five calls.
fn cases(len: usize) -> impl Iterator<Item = (QueueSettings, Vec<Reading>)> {
    let mut random = StdRng::seed_from_u64(1);
    let strategies =
        SUBMITS.into_iter().flat_map(|submit| PROCESSINGS.map(|processing| settings(submit, processing)));
    strategies.cycle().take(2 * SUBMITS.len() * PROCESSINGS.len()).map(move |settings| {
        let reading = |_| Reading {
            device: random.random_range(0..2),
            is_high: random.random(),
            fails_before: 0,
            fails_after: random.random_range(0..10_u32).saturating_sub(4),
            hangs: random.random_bool(0.1),
        };
        (settings, (0..len).map(reading).collect())
    })
}

#[tokio::test(start_paused = true)]
async fn retries_change_no_alarm_and_lose_no_notification() {
    for (settings, readings) in cases(16) {
        let (mut alarms, mut expected) = (BTreeMap::<_, Vec<bool>>::new(), BTreeSet::new());
        for (index, reading) in readings.iter().enumerate() {
            let own = alarms.entry(reading.device.to_string()).or_default();
            let relation = match (own.last_mut().filter(|is_active| **is_active), reading.is_high) {
                (None, false) => "False",
                (Some(_), true) => "Updated",
                (None, true) => {
                    own.push(true);
                    "Created"
                }
                (Some(is_active), false) => {
                    *is_active = false;
                    "Cleared"
                }
            };
            expected.insert((index, relation.to_owned(), (relation != "False").then(|| own.len() - 1)));
        }
        alarms.retain(|_, own| !own.is_empty());
        let strategy = (settings.submit, settings.processing);
        let world = run(&alarm_chain(), settings, &readings).await;
        assert_eq!(alarms_of(&world), alarms, "{strategy:?}");
        assert_eq!(*world.notified.lock(), expected, "{strategy:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn retries_lose_no_crossing() {
    for (settings, readings) in cases(60) {
        let mut sides = BTreeMap::new();
        let notification = |(index, reading): (usize, &Reading)| {
            let relation = match sides.insert(reading.device, reading.is_high) {
                Some(side) if side == reading.is_high => "Success",
                _ if reading.is_high => "Entered",
                _ => "Left",
            };
            (index, relation.to_owned(), None)
        };
        let expected = BTreeSet::from_iter(readings.iter().enumerate().map(notification));
        let strategy = (settings.submit, settings.processing);
        assert_eq!(
            *run(&geofence_chain(), settings, &readings).await.notified.lock(),
            expected,
            "{strategy:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_that_reaches_an_alarm_only_in_its_retry_does_not_undo_a_later_one() {
    // `h` is high and `l` is low. A capital fails once before the alarm nodes.
    for (track, processing, expected) in [
        ("hHl", RetryFailed, &[false][..]),
        ("hHl", RetryAll, &[false]),
        ("hLh", RetryFailed, &[true]),
        ("hLh", RetryAll, &[true]),
        ("hLH", RetryFailed, &[false, true]),
        ("Hl", RetryAll, &[false]),
        ("hlHl", RetryAll, &[false, false]),
    ] {
        let reading = |letter: char| Reading {
            is_high: letter.eq_ignore_ascii_case(&'h'),
            fails_before: letter.is_uppercase().into(),
            ..Reading::default()
        };
        let world =
            run(&alarm_chain(), settings(Burst, processing), &Vec::from_iter(track.chars().map(reading)))
                .await;
        assert_eq!(alarms_of(&world)["0"], expected, "{track} {processing:?}");
    }
}
