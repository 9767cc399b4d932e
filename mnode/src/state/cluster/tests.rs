//! Cluster commands against the state. Every command and every resulting state must survive encoding.

use model::{Code, DatabaseChange, DatabaseOptions, Version};

use super::*;
use crate::spec::{ColumnSpec, DatabaseSpec, StableSpec, TopicKind, TopicMeta, TopicSpec};
use crate::state::{Command, Metadata, ROOT, Snapshot};

pub(crate) fn ids(ids: &[u32]) -> Vec<DnodeId> {
    ids.iter().copied().map(DnodeId).collect()
}

pub(crate) fn database_spec(name: &str, vgroups: u32, replica: u8) -> DatabaseSpec {
    let options = DatabaseOptions { vgroups, replica, ..DatabaseOptions::default() };
    DatabaseSpec { name: name.into(), if_not_exists: false, options }
}

pub(crate) fn stable_spec() -> StableSpec {
    use model::DataType::{Int, Timestamp};
    StableSpec {
        database: "d".into(),
        name: "m".into(),
        if_not_exists: false,
        columns: vec![ColumnSpec::new("ts", Timestamp), ColumnSpec::new("v", Int)],
        tags: vec![ColumnSpec::new("g", Int)],
        comment: None,
    }
}

pub(crate) fn topic_spec(name: &str) -> TopicSpec {
    TopicSpec {
        name: name.into(),
        if_not_exists: false,
        database: "d".into(),
        kind: TopicKind::Database,
        meta: TopicMeta::Without,
        sql: String::new(),
        schema_json: None,
        definition: String::new(),
    }
}

pub(in crate::state) struct Log(pub(in crate::state) MnodeState);

impl Log {
    /// `dnodes` dnodes, and database `d` with vgroups 2 and up on `replicas`.
    pub(in crate::state) fn new(dnodes: u32, replicas: &[&[u32]]) -> Self {
        let mut log = Self(MnodeState::default());
        log.apply(Command::Bootstrap { root_hash: "h".into() }).unwrap();
        log.cluster(ClusterCommand::Init { id: 7, endpoint: "n1:1".into() }).unwrap();
        for n in 2..=dnodes {
            log.register(None, &format!("n{n}:1")).unwrap();
        }
        let spec =
            database_spec("d", replicas.len().try_into().unwrap(), replicas[0].len().try_into().unwrap());
        let replicas = replicas.iter().map(|dnodes| ids(dnodes)).collect();
        log.apply(Command::CreateDatabase { by: ROOT.into(), spec, replicas }).unwrap();
        log.finish_intents();
        log
    }

    pub(in crate::state) fn apply(&mut self, command: Command) -> Result<(), Code> {
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        self.0.check(&command).map_err(|error| error.code())?;
        let shown = |state: &MnodeState| {
            (state.placements(), state.cluster.dnodes.clone(), state.catalog.clone(), state.kafka.clone())
        };
        let (before, version) = (shown(&self.0), self.0.applied().next());
        self.0.apply(version, &command, 5);
        assert!(shown(&self.0) == before || self.0.metadata_version() == version, "unpublished: {command:?}");
        let placements = self.0.placements();
        assert!(
            self.0
                .cluster
                .replicas
                .keys()
                .chain(self.0.cluster.moves.keys())
                .all(|v| placements.contains_key(v))
        );
        let snapshot = Snapshot { checkpoint: raft::Checkpoint::default(), state: self.0.clone() };
        assert_eq!(Snapshot::decode(&snapshot.encode()).unwrap().state, self.0);
        Ok(())
    }

    pub(in crate::state) fn cluster(&mut self, command: ClusterCommand) -> Result<(), Code> {
        self.apply(Command::Cluster(command))
    }

    fn register(&mut self, known: Option<u32>, endpoint: &str) -> Result<u32, Code> {
        self.cluster(ClusterCommand::Register { known: known.map(DnodeId), endpoint: endpoint.into() })?;
        Ok(self.0.dnode_at(endpoint).unwrap().id.0)
    }

    pub(in crate::state) fn drain(&mut self, dnode: u32, lost: &[(u32, u32)]) -> Result<(), Code> {
        let lost = lost.iter().map(|&(vgroup, host)| (VgroupId(vgroup), DnodeId(host))).collect();
        self.cluster(ClusterCommand::DrainDnode { dnode: DnodeId(dnode), successor: None, lost })
    }

    fn plan(&mut self, vgroup: u32, target: &[u32]) -> Result<(), Code> {
        self.cluster(ClusterCommand::PlanMoves { targets: [(VgroupId(vgroup), ids(target))].into() })
    }

    fn start(&mut self, vgroup: u32) -> u64 {
        let id = self.0.move_of(VgroupId(vgroup)).unwrap().id;
        self.cluster(ClusterCommand::StartMoves { ids: [id].into() }).unwrap();
        id
    }

    fn split(&mut self, vgroup: u32) -> Result<(), Code> {
        self.cluster(ClusterCommand::Split { vgroup: VgroupId(vgroup) })
    }

    /// Returns the vgroups that the intents visited.
    pub(in crate::state) fn finish_intents(&mut self) -> Vec<u32> {
        let mut visited = Vec::new();
        while let Some(intent) = self.0.intents.values().next().cloned() {
            visited.extend(self.0.intent_vgroups(&intent).iter().map(|vgroup| vgroup.0));
            self.apply(Command::FinishIntent { id: intent.id }).unwrap();
        }
        visited
    }

    fn hosts(&self, vgroup: u32) -> Vec<u32> {
        let placement = &self.0.placements()[&VgroupId(vgroup)];
        (1..10).filter(|id| placement.is_hosted_on(DnodeId(*id))).collect()
    }

    fn was_dropped(&self, vgroup: u32) -> bool {
        Metadata::of(&self.0).was_dropped(VgroupId(vgroup))
    }
}

#[test]
fn a_log_without_placement_puts_every_vgroup_on_dnode_1() {
    let mut log = Log(MnodeState::default());
    log.apply(Command::Bootstrap { root_hash: "h".into() }).unwrap();
    let spec = database_spec("d", 2, 1);
    log.apply(Command::CreateDatabase { by: ROOT.into(), spec, replicas: Vec::new() }).unwrap();
    assert!(log.0.placements().values().all(|placement| placement.creating));
    log.finish_intents();
    assert_eq!((log.hosts(2), log.hosts(3)), (vec![1], vec![1]));
    assert_eq!(log.0.cluster, Cluster::default());
    assert_eq!(Metadata::of(&log.0).version(), Version(3));
    assert!((0..6).all(|vgroup| !log.was_dropped(vgroup)));
    assert_eq!(log.register(None, "n2:1"), Err(Code::NotSupported));
}

#[test]
fn dnode_ids_follow_the_node_and_are_never_reused() {
    let mut log = Log::new(3, &[&[1]]);
    assert_eq!(log.register(None, "n2:1"), Ok(2), "a wiped node");
    assert_eq!(log.register(Some(3), "moved:1"), Ok(3));
    assert_eq!(log.register(Some(3), "n2:1"), Err(Code::ClusterMismatch));
    assert_eq!(log.cluster(ClusterCommand::RemoveDnode { dnode: DnodeId(3) }), Err(Code::Conflict));
    log.drain(3, &[]).unwrap();
    log.cluster(ClusterCommand::RemoveDnode { dnode: DnodeId(3) }).unwrap();
    assert_eq!(log.register(Some(3), "moved:1"), Err(Code::DnodeNotExist));
    assert_eq!(log.register(None, "moved:1"), Ok(4));
}

#[test]
fn the_last_mnode_stays() {
    let mut log = Log::new(2, &[&[1]]);
    let drop = |id| ClusterCommand::DropMnode { dnode: DnodeId(id) };
    assert_eq!(log.cluster(drop(1)), Err(Code::InvalidPlacement));
    assert_eq!(log.drain(1, &[]), Err(Code::InvalidPlacement));
    assert_eq!(log.cluster(drop(2)), Err(Code::MnodeNotExist));
    assert_eq!(log.cluster(ClusterCommand::AddMnodes { dnodes: ids(&[1]) }), Err(Code::MnodeExists));
    let (dnode, successor) = (DnodeId(1), Some(DnodeId(2)));
    log.cluster(ClusterCommand::DrainDnode { dnode, successor, lost: BTreeMap::new() }).unwrap();
    assert_eq!(log.0.mnodes(), ids(&[2]));
    assert_eq!(log.cluster(ClusterCommand::AddMnodes { dnodes: ids(&[1]) }), Err(Code::InvalidPlacement));
    assert_eq!(log.cluster(ClusterCommand::RemoveDnode { dnode }), Err(Code::Conflict), "it has a replica");
}

#[test]
fn the_target_of_a_replaced_move_keeps_its_replica_until_the_end() {
    let mut log = Log::new(3, &[&[1]]);
    log.plan(2, &[3]).unwrap();
    log.plan(2, &[1]).unwrap();
    assert_eq!(log.0.moves().count(), 0, "a queued move is cancelled");
    log.plan(2, &[2]).unwrap();
    assert_eq!(log.hosts(2), [1]);
    let first = log.start(2);
    assert_eq!(log.hosts(2), [1, 2]);
    // Dnode 2 may be the only voter by now.
    log.plan(2, &[3]).unwrap();
    log.plan(2, &[1]).unwrap();
    assert_eq!(log.hosts(2), [1, 2, 3]);
    let finish = |id| ClusterCommand::FinishMove { vgroup: VgroupId(2), id };
    assert_eq!(log.cluster(finish(first)), Err(Code::Conflict));
    let last = log.start(2);
    log.cluster(finish(last)).unwrap();
    assert_eq!(log.hosts(2), [1]);
}

#[test]
fn invalid_targets_are_refused() {
    let mut log = Log::new(5, &[&[1, 2, 3]]);
    log.drain(5, &[]).unwrap();
    for target in [&[1, 2][..], &[1, 2, 2], &[1, 2, 5]] {
        assert_eq!(log.plan(2, target), Err(Code::InvalidPlacement), "{target:?}");
    }
    assert_eq!(log.plan(2, &[1, 2, 9]), Err(Code::DnodeNotExist));
    assert_eq!(log.plan(9, &[1, 2, 3]), Err(Code::VgroupNotExist));
}

#[test]
fn a_split_excludes_moves_and_ddl_of_its_database() {
    let mut log = Log::new(2, &[&[2], &[1]]);
    log.plan(3, &[2]).unwrap();
    assert_eq!(log.split(2), Err(Code::Conflict));
    log.plan(3, &[1]).unwrap();
    log.split(2).unwrap();
    let child = &log.0.placements()[&VgroupId(5)];
    assert!(child.creating && child.database.is_retired(VgroupId(2)) && log.0.knows_vgroup(VgroupId(5)));
    assert_eq!(log.plan(3, &[2]), Err(Code::Conflict));
    assert_eq!(log.split(3), Err(Code::Conflict));
    assert_eq!(
        log.apply(Command::CreateTopic { by: ROOT.into(), spec: topic_spec("t") }),
        Err(Code::Conflict)
    );
    assert_eq!(log.finish_intents(), [2, 2, 3, 4, 5], "the split, then the new layout for all");
    assert_eq!([2, 4, 5].map(|vgroup| log.hosts(vgroup)), [[2]; 3]);
    assert_eq!(log.split(2), Err(Code::VgroupNotExist));
}

#[test]
fn retired_vgroups_get_topic_ddl_and_are_forgotten_oldest_first() {
    let mut log = Log::new(1, &[&[1]]);
    for parent in [2, 3] {
        log.split(parent).unwrap();
        log.finish_intents();
    }
    log.apply(Command::CreateTopic { by: ROOT.into(), spec: topic_spec("t") }).unwrap();
    assert_eq!(log.finish_intents(), [2, 3, 4, 5, 6]);
    log.apply(Command::CreateStable { by: ROOT.into(), spec: stable_spec(), has_exact_names: true }).unwrap();
    assert_eq!(log.finish_intents(), [4, 5, 6]);
    let forget = |vgroup, drained| ClusterCommand::ForgetRetired {
        vgroup: VgroupId(vgroup),
        drained,
        final_state: None,
    };
    for refused in [forget(2, false), forget(3, true), forget(4, true)] {
        assert_eq!(log.cluster(refused), Err(Code::Conflict));
    }
    log.cluster(forget(2, true)).unwrap();
    assert!(log.was_dropped(2) && log.0.knows_vgroup(VgroupId(2)));
    log.cluster(forget(3, true)).unwrap();
    assert_eq!(log.finish_intents(), [2, 3]);
    assert_eq!(log.0.catalog.topic_vgroups(model::TopicId(1)), [4, 5, 6].map(VgroupId));
}

#[test]
fn drop_database_also_drops_retired_and_unfinished_vgroups() {
    let mut log = Log::new(2, &[&[2]]);
    log.split(2).unwrap();
    log.finish_intents();
    log.split(3).unwrap();
    log.apply(Command::DropDatabase { by: ROOT.into(), name: "d".into(), if_exists: false }).unwrap();
    assert!((2..=6).all(|vgroup| log.was_dropped(vgroup)));
    assert_eq!(log.finish_intents(), [5, 6, 2, 3, 4]);
}

#[test]
fn a_lost_vgroup_is_replaced_under_a_pending_alter_without_moving_other_tables() {
    let mut log = Log::new(2, &[&[2], &[1], &[2]]);
    let before = log.0.catalog.database("d").unwrap().info.clone();
    let changes = vec![DatabaseChange::WalLevel(1)];
    log.apply(Command::AlterDatabase { by: ROOT.into(), name: "d".into(), changes }).unwrap();
    assert_eq!(log.drain(2, &[(3, 1)]), Err(Code::Conflict), "vgroup 3 is not on dnode 2");
    log.drain(2, &[(2, 1), (4, 1)]).unwrap();
    // The ALTER was stuck on the lost vgroups, so it finishes last.
    for id in log.0.intents().skip(1).map(|intent| intent.id).collect::<Vec<_>>() {
        log.apply(Command::FinishIntent { id }).unwrap();
    }
    assert_eq!(log.finish_intents(), [3, 5, 6, 2, 4]);
    let after = log.0.catalog.database("d").unwrap().info.clone();
    assert_eq!(after.options.wal.level, 1);
    for name in (0..100).map(|n| format!("t{n}")) {
        let expected = [5, 3, 6][before.vgroup_index(&name).unwrap()];
        assert_eq!(after.vgroups[after.vgroup_index(&name).unwrap()], VgroupId(expected));
    }
    log.cluster(ClusterCommand::RemoveDnode { dnode: DnodeId(2) }).unwrap();
}

#[test]
fn cancelling_a_drain_takes_back_its_moves() {
    let mut log = Log::new(3, &[&[2], &[2], &[3]]);
    let cancel = || ClusterCommand::CancelDrain { dnode: DnodeId(2) };
    log.drain(2, &[]).unwrap();
    for vgroup in 2..=4 {
        log.plan(vgroup, &[1]).unwrap();
    }
    let running = log.start(2);
    log.cluster(cancel()).unwrap();
    assert_eq!(log.0.staying_dnodes(), ids(&[1, 2, 3]));
    assert_eq!([2, 3, 4].map(|vgroup| log.0.planned_replicas(VgroupId(vgroup))[0].0), [2, 2, 1]);
    // The running move may have switched the voters, so its target keeps the replica until they are back.
    assert_eq!((log.hosts(2), log.hosts(3)), (vec![1, 2], vec![2]));
    let finish = |id| ClusterCommand::FinishMove { vgroup: VgroupId(2), id };
    assert_eq!(log.cluster(finish(running)), Err(Code::Conflict));
    let back = log.start(2);
    log.cluster(finish(back)).unwrap();
    assert_eq!(log.hosts(2), [2]);
    assert_eq!(log.cluster(cancel()), Err(Code::InvalidPlacement));
}

#[test]
fn the_metadata_shows_an_unfinished_alter() {
    let mut log = Log::new(1, &[&[1]]);
    log.apply(Command::CreateStable { by: ROOT.into(), spec: stable_spec(), has_exact_names: true }).unwrap();
    assert!(!Metadata::of(&log.0).is_altering_stable());
    log.finish_intents();

    let before = log.0.metadata_version();
    let change = crate::spec::StableChange::AddColumn(ColumnSpec::new("w", model::DataType::Int));
    log.apply(Command::AlterStable { by: ROOT.into(), database: "d".into(), name: "m".into(), change })
        .unwrap();
    let metadata = Metadata::of(&log.0);
    assert!(metadata.is_altering_stable() && metadata.version() > before);
    log.finish_intents();
    assert!(!Metadata::of(&log.0).is_altering_stable());
}
