//! The Kafka catalog under commands. Database `d` starts with vgroups 2 and 3, and has the topic `t`.

use std::collections::BTreeMap;

use model::source::Mapping;
use model::{ClusterLevel, Code, ConsumerId, DatabaseId, DnodeId, TopicId, VgroupId};

use super::KafkaPartitionState::{Ended, Lost, Served};
use super::change::MAPPINGS_MAX;
use super::{KafkaAddress, KafkaCatalog, KafkaChange, KafkaMapping, KafkaPartitionState};
use crate::spec::{ConsumerParameters, ConsumerSpec, DropGroupSpec, DropTopicSpec, GroupKey};
use crate::state::cluster_tests::{Log, database_spec, topic_spec};
use crate::state::{ClusterCommand, Command, ROOT};
use crate::vnode_control::FinalState;

const D: DatabaseId = DatabaseId(1);

fn key(group: &str) -> GroupKey {
    GroupKey { topic: TopicId(1), group: group.into() }
}

fn create_mapping(name: &str, if_not_exists: bool) -> KafkaChange {
    let mapping = KafkaMapping {
        name: name.into(),
        database: "d".into(),
        mapping: Some(Mapping { stable: "s".into(), table: "${key}".into(), ..Mapping::default() }),
        options: vec![("timeUnit".into(), "s".into())],
        created_ms: 0,
    };
    KafkaChange::CreateMapping { mapping, if_not_exists }
}

/// Vgroup 2 is on dnode 1, and vgroup 3 on dnode 2.
fn with_topic() -> Log {
    let mut log = Log::new(2, &[&[1], &[2]]);
    log.run(Command::CreateTopic { by: ROOT.into(), spec: topic_spec("t") });
    log
}

impl Log {
    fn run(&mut self, command: Command) {
        self.apply(command).unwrap();
        self.finish_intents();
    }

    fn kafka(&mut self, change: KafkaChange) -> Result<(), Code> {
        self.apply(Command::Kafka { by: ROOT.into(), change })
    }

    fn advertise(&mut self, dnode: u32, port: Option<u16>) -> Result<(), Code> {
        let address = port.map(|port| KafkaAddress { host: "h".into(), port });
        self.kafka(KafkaChange::Advertise { dnode: DnodeId(dnode), address })
    }

    fn split_now(&mut self, vgroup: u32) {
        self.run(Command::Cluster(ClusterCommand::Split { vgroup: VgroupId(vgroup) }));
    }

    fn forget(&mut self, vgroup: u32, final_state: Option<FinalState>) {
        let vgroup = VgroupId(vgroup);
        self.run(Command::Cluster(ClusterCommand::ForgetRetired { vgroup, drained: true, final_state }));
    }

    fn join(&mut self, id: u64, group: &str) {
        let consumer = ConsumerSpec {
            id: ConsumerId(id),
            group: group.into(),
            client_id: String::new(),
            user: ROOT.into(),
            host: String::new(),
            end_point: String::new(),
            parameters: ConsumerParameters::default(),
        };
        self.run(Command::Subscribe { consumer, topics: vec!["t".into()] });
    }

    fn partitions(&self, database: DatabaseId) -> Vec<(u32, KafkaPartitionState)> {
        self.0.kafka.partitions(database).iter().map(|it| (it.vgroup.0, it.state)).collect()
    }

    fn ports(&self) -> Vec<(u32, u16)> {
        self.0.kafka.addresses().map(|(dnode, address)| (dnode.0, address.port)).collect()
    }

    /// The vgroups in which `group` starts at the first row.
    fn followed(&self, group: &str) -> Vec<u32> {
        (2..10).filter(|id| self.0.kafka.has_followed(D, VgroupId(*id), &key(group))).collect()
    }
}

#[test]
fn nothing_is_kept_until_the_first_address_lists_the_present_vgroups() {
    let mut log = with_topic();
    log.join(1, "g");
    log.split_now(2);
    log.forget(2, None);
    log.split_now(5);
    log.advertise(1, None).unwrap();
    assert_eq!(*log.0.kafka, KafkaCatalog::default());

    log.advertise(1, Some(9092)).unwrap();
    assert_eq!(log.partitions(D), [5, 3, 4, 6, 7].map(|vgroup| (vgroup, Served)));
    assert!(log.0.kafka.ancestors(D, VgroupId(7)).map(|parent| parent.vgroup.0).eq([5]));
    assert_eq!(log.0.kafka.ancestors(D, VgroupId(4)).count(), 0);
}

#[test]
fn partitions_keep_their_numbers_through_splits_losses_and_restores() {
    let mut log = with_topic();
    log.advertise(1, Some(9092)).unwrap();
    log.split_now(2);
    log.forget(2, Some(FinalState { next_row: 17, groups: Vec::new() }));
    log.advertise(1, None).unwrap();
    log.split_now(4);
    log.drain(2, &[(3, 1)]).unwrap();
    log.finish_intents();
    let expected = [
        (2, Ended { next_row: 17 }),
        (3, Lost),
        (4, Served),
        (5, Served),
        (6, Served),
        (7, Served),
        (8, Served),
    ];
    assert_eq!(log.partitions(D), expected);
    assert!(log.0.kafka.ancestors(D, VgroupId(7)).map(|parent| parent.vgroup.0).eq([4, 2]));
    assert!(log.0.kafka.ancestors(D, VgroupId(8)).map(|parent| parent.vgroup.0).eq([3]));

    log.advertise(1, Some(9093)).unwrap();
    log.0.restore(&BTreeMap::new(), 9);
    assert!(log.ports().is_empty(), "clients must not be sent to the original");
    log.advertise(1, Some(9094)).unwrap();
    assert_eq!(log.partitions(D), expected);
}

#[test]
fn a_later_database_has_partitions_until_it_is_dropped() {
    let mut log = with_topic();
    log.advertise(1, Some(9092)).unwrap();
    log.run(Command::CreateDatabase {
        by: ROOT.into(),
        spec: database_spec("e", 2, 1),
        replicas: Vec::new(),
    });
    assert_eq!(log.partitions(DatabaseId(2)), [(4, Served), (5, Served)]);
    log.run(Command::DropDatabase { by: ROOT.into(), name: "e".into(), if_exists: false });
    assert!(log.0.kafka.partitions.keys().eq([&D]));
}

#[test]
fn a_group_follows_into_the_descendants_of_what_it_has_read() {
    let mut log = with_topic();
    log.advertise(1, Some(9092)).unwrap();
    log.join(1, "early");
    log.split_now(2);
    log.split_now(4);
    log.join(2, "committed");
    log.join(3, "late");
    assert_eq!(log.followed("early"), [4, 5, 6, 7]);
    assert!(log.followed("committed").is_empty(), "the parent's vnode still has the commit");

    log.forget(2, Some(FinalState { next_row: 1, groups: vec![key("committed"), key("dropped")] }));
    let counts = |log: &Log| ["early", "committed", "late", "dropped"].map(|group| log.followed(group).len());
    assert_eq!(counts(&log), [4, 4, 0, 0]);

    let (group, topic) = ("early".into(), "t".into());
    let spec = DropGroupSpec { group, topic, if_exists: false, force: true, keeps_other_topics: true };
    log.run(Command::DropGroup { by: ROOT.into(), spec });
    log.join(4, "early");
    assert_eq!(counts(&log), [0, 4, 0, 0]);
    let spec = DropTopicSpec { name: "t".into(), if_exists: false, force: true, keeps_other_topics: true };
    log.run(Command::DropTopic { by: ROOT.into(), spec });
    assert_eq!(counts(&log), [0; 4]);
}

#[test]
fn addresses_follow_the_dnodes() {
    let mut log = Log::new(2, &[&[1]]);
    assert_eq!(log.advertise(3, Some(1)), Err(Code::DnodeNotExist));
    for (dnode, port) in [(1, 1), (2, 2), (1, 3)] {
        log.advertise(dnode, Some(port)).unwrap();
    }
    let version = log.0.metadata_version();
    log.advertise(2, Some(2)).unwrap();
    assert_eq!((log.ports(), log.0.metadata_version()), (vec![(1, 3), (2, 2)], version));
    log.drain(2, &[]).unwrap();
    log.cluster(ClusterCommand::RemoveDnode { dnode: DnodeId(2) }).unwrap();
    assert_eq!(log.ports(), [(1, 3)]);
}

#[test]
fn mappings_and_topics_cannot_share_a_name_before_format_11() {
    let mut log = with_topic();
    let create_topic = |name| Command::CreateTopic { by: ROOT.into(), spec: topic_spec(name) };
    assert_eq!(log.kafka(create_mapping("t", true)), Err(Code::TopicExists));
    log.kafka(create_mapping("m", false)).unwrap();
    assert_eq!(log.apply(create_topic("m")), Err(Code::KafkaMappingExists));
    log.apply(create_topic("pending")).unwrap();
    assert_eq!(log.kafka(create_mapping("pending", false)), Err(Code::TopicExists));
    for name in ["", "..", "a b", "é", model::mqtt::MESSAGES_TOPIC, &"a".repeat(193)] {
        assert_eq!(log.kafka(create_mapping(name, false)), Err(Code::KafkaMappingInvalid), "{name}");
    }
    log.kafka(create_mapping("Plant.oven-1_a", false)).unwrap();
}

#[test]
fn a_mapping_and_a_topic_share_a_name_in_either_order_and_are_dropped_separately() {
    let mut log = with_topic();
    log.cluster(ClusterCommand::RaiseLevel { level: ClusterLevel::NEWEST }).unwrap();
    log.kafka(create_mapping("t", false)).unwrap();
    log.kafka(create_mapping("m", false)).unwrap();
    log.run(Command::CreateTopic { by: ROOT.into(), spec: topic_spec("m") });

    log.kafka(KafkaChange::DropMapping { name: "m".into(), if_exists: false }).unwrap();
    log.run(Command::DropTopic {
        by: ROOT.into(),
        spec: DropTopicSpec { name: "t".into(), if_exists: false, force: false, keeps_other_topics: true },
    });
    let exists = |name: &str| (log.0.catalog.topic(name).is_ok(), log.0.kafka.mapping(name).is_some());
    assert_eq!(["m", "t"].map(exists), [(true, false), (false, true)]);
}

#[test]
fn mappings_are_for_super_users_and_go_with_their_database() {
    let mut log = Log::new(1, &[&[1]]);
    let drop_mapping = |if_exists| KafkaChange::DropMapping { name: "m".into(), if_exists };
    let by_nobody = Command::Kafka { by: "nobody".into(), change: create_mapping("m", false) };
    assert_eq!(log.apply(by_nobody), Err(Code::NoPrivilege));
    log.kafka(create_mapping("m", false)).unwrap();
    log.kafka(create_mapping("m", true)).unwrap();
    assert_eq!(log.kafka(create_mapping("m", false)), Err(Code::KafkaMappingExists));
    log.kafka(drop_mapping(false)).unwrap();
    log.kafka(drop_mapping(true)).unwrap();
    assert_eq!(log.kafka(drop_mapping(false)), Err(Code::KafkaMappingNotExist));

    for n in 0..MAPPINGS_MAX {
        log.0.apply_kafka(&create_mapping(&format!("m{n}"), false), 0);
    }
    assert_eq!(log.kafka(create_mapping("m", false)), Err(Code::KafkaMappingInvalid));
    log.run(Command::DropDatabase { by: ROOT.into(), name: "d".into(), if_exists: false });
    assert_eq!(*log.0.kafka, KafkaCatalog::default());
    assert_eq!(log.kafka(create_mapping("m", false)), Err(Code::DatabaseNotExist));
}
