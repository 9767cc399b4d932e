use model::integration::SecretJson;
use model::rules::MAIN;
use model::{ConsumerId, DatabaseOptions, VgroupId};

use super::*;
use crate::spec::{ConsumerParameters, ConsumerSpec, DatabaseSpec, DropGroupSpec, DropTopicSpec, Grant};
use crate::state::integration_tests::{Fixture, create_topic_on};
use crate::state::{Command, ROOT, Snapshot, settings};

const Q: Uuid = Uuid([9; 16]);

fn command(by: &str, change: RuleChange) -> Command {
    Command::Rules { by: by.into(), change }
}

fn create(id: Uuid, name: &str) -> Command {
    let settings = QueueSettings::default();
    command(ROOT, RuleChange::CreateQueue { id, name: name.into(), settings, if_not_exists: false })
}

fn alter(change: QueueChange) -> Command {
    command(ROOT, RuleChange::AlterQueue { id: Q, change })
}

fn bind(topic: &str) -> Command {
    alter(QueueChange::Bind { binding: Binding { topic: topic.into(), kind: "K".into() }, start: Vec::new() })
}

fn subscribe(group: &str, topic: &str) -> Command {
    let consumer = ConsumerSpec {
        id: ConsumerId(1),
        group: group.into(),
        client_id: String::new(),
        user: ROOT.into(),
        host: String::new(),
        end_point: String::new(),
        parameters: ConsumerParameters::default(),
    };
    Command::Subscribe { consumer, topics: vec![topic.into()] }
}

fn drop_topic(name: &str) -> Command {
    let spec = DropTopicSpec { name: name.into(), if_exists: false, force: true, keeps_other_topics: true };
    Command::DropTopic { by: ROOT.into(), spec }
}

fn chain(number: u8, calls: &[u8]) -> Chain {
    Chain {
        id: Uuid([number; 16]),
        name: format!("c{number}"),
        owner: "forged".into(),
        created_ms: 0,
        revision: 0,
        document: SecretJson("{}".into()),
        calls: calls.iter().map(|number| Uuid([*number; 16])).collect(),
    }
}

fn save(by: &str, chains: impl Into<Vec<Chain>>) -> Command {
    command(by, RuleChange::SaveChains { chains: chains.into(), root: None })
}

fn drop_chain(by: &str, number: u8) -> Command {
    command(by, RuleChange::DropChain { id: Uuid([number; 16]) })
}

#[track_caller]
fn refused(fixture: &mut Fixture, command: Command) -> Code {
    fixture.run(command).unwrap_err().code()
}

/// With the queue `q` and its log.
fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    let spec =
        DatabaseSpec { name: "_queue_q".into(), if_not_exists: false, options: DatabaseOptions::default() };
    for command in [
        // The log's topic is over this limit.
        Command::Set { by: ROOT.into(), name: settings::TOPICS_MAX.into(), value: 2 },
        create(Q, "q"),
        Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() },
        create_topic_on("_queue_q", "_queue_q"),
        alter(QueueChange::AttachLog),
    ] {
        fixture.finish(command).unwrap();
    }
    fixture
}

#[test]
fn the_default_catalog_is_listed_but_not_stored() {
    let mut fixture = Fixture::new();
    let before = fixture.metadata();
    let names = Vec::from_iter(before.rules().queues.iter().map(|queue| queue.name.as_str()));
    assert_eq!(names, [MAIN, "HighPriority", "SequentialByOriginator"]);
    assert_eq!(before.rules().root_of(&before.rules().queues[1]), Some(before.rules().chains[0].id));
    fixture.finish(drop_topic("u")).unwrap();
    assert!(fixture.0.rules.is_none() && Arc::ptr_eq(before.rules(), fixture.metadata().rules()));
    let main = RuleChange::AlterQueue { id: before.rules().queues[0].id, change: QueueChange::Drop };
    assert_eq!(refused(&mut fixture, command(ROOT, main.clone())), Code::RuleExists);
    assert_eq!(refused(&mut fixture, command("ann", main)), Code::NoPrivilege);
}

#[test]
fn queues_have_unique_names_and_marks_and_are_limited() {
    let mut fixture = fixture();
    assert_eq!(refused(&mut fixture, create(Uuid([1; 16]), "Q")), Code::RuleExists);
    for name in ["", "a.b", &"n".repeat(49)] {
        assert_eq!(refused(&mut fixture, create(Uuid([1; 16]), name)), Code::QueueConfig);
    }
    let mut marks = Vec::from_iter(fixture.0.rules().queues.iter().map(|queue| queue.mark));
    fixture.finish(alter(QueueChange::Drop)).unwrap();
    for number in 100..197 {
        fixture.run(create(Uuid([number; 16]), &format!("q{number}"))).unwrap();
        marks.push(fixture.0.rules().queues.last().unwrap().mark);
    }
    assert!(marks.is_sorted_by(|a, b| a < b), "{marks:?}");
    assert_eq!(refused(&mut fixture, create(Q, "q")), Code::RuleLimit);
}

#[test]
fn settings_change_only_from_the_current_ones_and_a_skip_only_moves_forward() {
    let mut fixture = fixture();
    let with = |partitions| QueueSettings { partitions, ..QueueSettings::default() };
    let set = |old, new| alter(QueueChange::Set { old: with(old), new: with(new) });
    assert_eq!(refused(&mut fixture, set(10, 9)), Code::QueueConfig);
    fixture.run(set(10, 11)).unwrap();
    assert_eq!(refused(&mut fixture, set(10, 12)), Code::Conflict);
    let offset = |version| StartOffset { topic: "_queue_q".into(), vgroup: VgroupId(4), version };
    fixture.run(alter(QueueChange::Skip(offset(7)))).unwrap();
    let before = Arc::clone(fixture.0.rules());
    for change in [QueueChange::Skip(offset(5)), QueueChange::AttachLog, QueueChange::Close { until_ms: 3 }] {
        fixture.run(alter(change)).unwrap();
    }
    assert!(Arc::ptr_eq(&before, fixture.0.rules()));
    let (metadata, queue) = (fixture.metadata(), before.queue("q").unwrap());
    assert_eq!(queue.start, [offset(7)]);
    assert!(metadata.is_queue_closed(queue, || 2) && !metadata.is_queue_closed(queue, || 3));

    let snapshot = Snapshot { checkpoint: raft::Checkpoint::default(), state: fixture.0.clone() };
    assert_eq!(Snapshot::decode(&snapshot.encode()).unwrap().state, fixture.0);
}

#[test]
fn a_queue_holds_its_topics_and_takes_its_groups_and_log_along() {
    let mut fixture = fixture();
    assert_eq!(refused(&mut fixture, subscribe("_queue.q", "t")), Code::ManagedGroup);
    assert_eq!(refused(&mut fixture, bind("_queue_q")), Code::QueueConfig);
    fixture.run(bind("t")).unwrap();
    fixture.run(subscribe("_queue.q", "t")).unwrap();
    for command in [bind("t"), drop_topic("t"), drop_topic("_queue_q")] {
        assert_eq!(refused(&mut fixture, command), Code::RuleExists);
    }
    let spec = DropGroupSpec {
        group: "_queue.q".into(),
        topic: "t".into(),
        if_exists: false,
        force: true,
        keeps_other_topics: true,
    };
    assert_eq!(refused(&mut fixture, Command::DropGroup { by: ROOT.into(), spec }), Code::ManagedGroup);

    fixture.run(alter(QueueChange::Unbind("t".into()))).unwrap();
    assert_eq!(refused(&mut fixture, bind("t")), Code::Conflict, "the old offsets are still there");
    fixture.finish(bind("u")).unwrap();
    fixture.run(bind("t")).unwrap();
    assert_eq!(fixture.0.rules().queue("q").unwrap().topics(), ["_queue_q", "t", "u"]);

    fixture.run(subscribe("_queue.q", "t")).unwrap();
    fixture.finish(alter(QueueChange::Drop)).unwrap();
    assert!(fixture.0.groups.is_empty() && fixture.0.catalog.database("_queue_q").is_err());
    assert_eq!(refused(&mut fixture, subscribe("_queue.q", "t")), Code::RuleNotExist);
    fixture.run(subscribe("_queue.mine", "t")).unwrap();
    assert_eq!(refused(&mut fixture, create(Q, "mine")), Code::RuleExists);
}

#[test]
fn chains_keep_their_owner_and_what_they_depend_on() {
    let mut fixture = fixture();
    assert_eq!(refused(&mut fixture, save("ann", [chain(1, &[])])), Code::NoPrivilege);
    fixture
        .run(Command::Grant { by: ROOT.into(), user: "ann".into(), grant: Grant::CreateIntegration })
        .unwrap();
    fixture.run(save("ann", [chain(1, &[2]), chain(2, &[])])).unwrap();
    fixture.run(save(ROOT, [chain(2, &[]), chain(3, &[1])])).unwrap();
    let owners = Vec::from_iter(fixture.0.rules().chains.iter().map(|chain| chain.owner.as_str()));
    assert_eq!(owners, [ROOT, "ann", "ann", ROOT]);

    let root = Some(RootChain { queue: Q, chain: Uuid([3; 16]) });
    let set_root = |by| command(by, RuleChange::SaveChains { chains: Vec::new(), root });
    fixture.run(set_root(ROOT)).unwrap();
    let large = |number, bytes| Chain { document: SecretJson("x".repeat(bytes)), ..chain(number, &[]) };
    for (command, code) in [
        (save("ann", [chain(3, &[])]), Code::NoPrivilege),
        (save("ann", [chain(4, &[3])]), Code::NoPrivilege),
        (save(ROOT, [chain(2, &[3])]), Code::NoPrivilege),
        (set_root("ann"), Code::NoPrivilege),
        (drop_chain("ann", 3), Code::NoPrivilege),
        (save("ann", [chain(4, &[]), chain(5, &[6])]), Code::RuleNotExist),
        (save("ann", [Chain { name: "c3".into(), ..chain(4, &[]) }]), Code::RuleExists),
        (save("ann", [large(4, (1 << 20) + 1)]), Code::RuleLimit),
        (save("ann", Vec::from_iter((10..18).map(|number| large(number, 1 << 20)))), Code::RuleLimit),
        (drop_chain("ann", 2), Code::RuleExists),
        (drop_chain(ROOT, 3), Code::RuleExists),
        (Command::DropUser { by: ROOT.into(), name: "ann".into(), if_exists: false }, Code::RuleExists),
    ] {
        assert_eq!(fixture.run(command.clone()).unwrap_err().code(), code, "{command:?}");
    }
    assert!(!fixture.run(drop_chain("ann", 1)).unwrap_err().message().contains("c3"));
    fixture.run(save(ROOT, [chain(3, &[])])).unwrap();
    fixture.run(drop_chain("ann", 1)).unwrap();
    fixture.run(drop_chain("ann", 2)).unwrap();
}

#[test]
fn the_remedy_for_dropping_a_log_is_to_drop_its_queue() {
    let mut fixture = fixture();
    let spec = DatabaseSpec {
        name: "_queue_main".into(),
        if_not_exists: false,
        options: DatabaseOptions::default(),
    };
    let main = fixture.0.rules().queues[0].id;
    for step in [
        Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() },
        create_topic_on("_queue_main", "_queue_main"),
        command(ROOT, RuleChange::AlterQueue { id: main, change: QueueChange::AttachLog }),
    ] {
        fixture.finish(step).unwrap();
    }
    for (log, remedy) in [("_queue_q", "run DROP QUEUE q"), ("_queue_main", "Main cannot be dropped")] {
        let drop_database = Command::DropDatabase { by: ROOT.into(), name: log.into(), if_exists: false };
        for step in [drop_topic(log), drop_database] {
            let error = fixture.run(step).unwrap_err();
            assert!(error.help().contains(remedy) && !error.help().contains("UNBIND"), "{error}");
        }
    }
    fixture.run(bind("t")).unwrap();
    assert!(fixture.run(drop_topic("t")).unwrap_err().help().contains("UNBIND TOPIC"));
}

#[test]
fn a_chain_with_a_revision_replaces_only_that_revision() {
    let mut fixture = fixture();
    fixture.run(save(ROOT, [chain(1, &[])])).unwrap();
    let revision = fixture.0.rules().revision;
    let edit = |number, text: &str| {
        save(ROOT, [Chain { revision, document: SecretJson(text.into()), ..chain(number, &[]) }])
    };
    fixture.run(edit(1, "[1]")).unwrap();
    fixture.run(edit(1, "[1]")).unwrap();
    assert_eq!(refused(&mut fixture, edit(1, "[2]")), Code::Conflict);
    assert_eq!(refused(&mut fixture, edit(2, "[2]")), Code::Conflict);
}
