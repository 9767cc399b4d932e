use model::{Code, ConsumerId, DnodeId};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::coordinator::Work;
use crate::coordinator::world::{TICK_NS, World};
use crate::state::{ClusterCommand, KafkaAddress, KafkaChange, settings};
use crate::vnode_control::FinalState;

const DATABASE: DatabaseId = DatabaseId(1);
const GRACE_TICKS: i64 = GRACE_S * 1_000_000_000 / TICK_NS;

/// A world whose vgroups store offsets, and a removal that advances one vgroup at a time.
struct Model {
    world: World,
    offsets: BTreeSet<(VgroupId, GroupKey)>,
    running: Option<(Removal, Vec<Vec<GroupKey>>)>,
}

impl Model {
    fn new(vgroups: u32) -> Self {
        let mut model = Self::without_level(vgroups);
        model.cluster(ClusterCommand::RaiseLevel { level: model::ClusterLevel::PREVIOUS });
        model
    }

    fn without_level(vgroups: u32) -> Self {
        Self { world: World::new(vgroups), offsets: BTreeSet::new(), running: None }
    }

    fn cluster(&mut self, command: ClusterCommand) {
        self.world.run(Command::Cluster(command)).unwrap();
    }

    /// A consumer joins `group` and leaves.
    fn visit(&mut self, id: u64, group: &str) {
        for topics in [&["t"][..], &[][..]] {
            self.world.subscribe_as(World::spec(id, group), topics).unwrap();
            self.world.drive();
        }
    }

    fn forget(&mut self, vgroup: VgroupId, groups: &[IdleGroup]) -> Vec<GroupKey> {
        let mut forgotten = Vec::new();
        for IdleGroup { key, epoch } in groups {
            let entry = (vgroup, key.topic, key.group.clone());
            let is_newer = self.world.fence.get(&entry).is_some_and(|(held, _)| held > epoch);
            if !is_newer && !self.offsets.contains(&(vgroup, key.clone())) {
                self.world.fence.remove(&entry);
                forgotten.push(key.clone());
            }
        }
        forgotten
    }

    /// Begins the removal that is due, asks its next vgroup, or ends it. False if there is none.
    fn step(&mut self) -> bool {
        let Some((removal, mut answers)) = self.running.take() else {
            self.running = self.world.coordinator.removal(DATABASE).map(|removal| (removal, Vec::new()));
            return self.running.is_some();
        };
        match removal.vgroups.get(answers.len()).copied() {
            Some(vgroup) if self.world.broken.contains(&vgroup) => {
                self.world.coordinator.end_removal(&removal, None);
            }
            Some(vgroup) => {
                answers.push(self.forget(vgroup, &removal.groups));
                self.running = Some((removal, answers));
            }
            None => {
                let forgotten = removal.named_by_all(&answers);
                let is_done =
                    removal.command(&forgotten).is_none_or(|command| self.world.run(command).is_ok());
                self.world.coordinator.end_removal(&removal, is_done.then_some(&forgotten[..]));
            }
        }
        true
    }

    fn pass(&mut self, ticks: i64) {
        for _ in 0..ticks {
            self.world.tick();
            while self.step() {}
        }
    }

    fn pass_timeout_grace(&mut self) {
        self.world.coordinator.idle_groups.refresh(&self.world.state, 3_600);
        self.pass(1);
    }

    fn hasten(&mut self) -> bool {
        let topic = self.world.key("g", "t").topic;
        self.world.coordinator.hasten_removals(&self.world.state, topic)
    }

    fn groups(&self) -> Vec<&str> {
        self.world.state.groups().map(|(key, _)| key.group.as_str()).collect()
    }
}

#[test]
fn an_empty_group_goes_after_the_grace_period_and_can_still_be_dropped_once() {
    let mut model = Model::new(2);
    model.visit(1, "empty");
    model.visit(2, "read");
    model.offsets.insert((VgroupId(3), model.world.key("read", "t")));
    model.pass(GRACE_TICKS);
    assert_eq!(model.groups(), ["empty", "read"]);
    model.pass(1);
    assert_eq!(model.groups(), ["read"]);
    for _ in 0..2 * GRACE_TICKS {
        model.world.tick();
    }
    assert!(model.world.coordinator.work(&model.world.state).is_empty(), "the vnodes are asked only once");

    model.world.restart();
    model.world.drop_group("empty", "t", false).unwrap();
    assert_eq!(model.world.drop_group("empty", "t", false).unwrap_err().code(), Code::GroupNotExist);
}

#[test]
fn a_group_waits_an_hour_for_a_member_that_has_timed_out_unless_its_topic_is_full() {
    for is_full in [false, true] {
        let mut model = Model::new(1);
        model.world.subscribe(1, &["t"]).unwrap();
        model.pass(GRACE_TICKS);
        assert_eq!(model.world.state.consumers().count(), 0);
        model.world.restart();
        model.pass(2 * GRACE_TICKS);
        assert_eq!(model.groups(), ["g"]);
        if is_full {
            assert!(model.hasten());
            model.pass(1);
        } else {
            model.pass_timeout_grace();
        }
        assert!(model.groups().is_empty());
    }
}

#[test]
fn records_from_before_format_11_keep_their_lower_limits() {
    let limits =
        |model: &Model| (model.world.state.setting(settings::TOPICS_MAX), model.world.state.groups_max());
    let mut model = Model::without_level(1);
    assert_eq!(limits(&model), (20, 100));
    model.cluster(ClusterCommand::RaiseLevel { level: model::ClusterLevel::PREVIOUS });
    assert_eq!(limits(&model), (1_000, 1_000));
}

#[test]
fn a_split_voids_a_removal_and_the_next_one_asks_the_parent_too() {
    let mut model = Model::new(1);
    model.visit(1, "g");
    assert!(model.hasten() && model.step() && model.step());
    model.cluster(ClusterCommand::Split { vgroup: VgroupId(2) });
    assert!(model.step());
    assert_eq!(model.groups(), ["g"]);
    assert!(model.hasten() && !model.step(), "it waits for the split");
    model.world.drive();
    assert!(model.hasten());
    assert_eq!(model.world.coordinator.removal(DATABASE).unwrap().vgroups, [2, 3, 4].map(VgroupId));
}

#[test]
fn a_group_stays_if_only_the_kafka_catalog_knows_of_its_commit() {
    let mut model = Model::new(1);
    let address = Some(KafkaAddress { host: "h".into(), port: 9092 });
    let change = KafkaChange::Advertise { dnode: DnodeId::FIRST, address };
    model.world.run(Command::Kafka { by: "root".into(), change }).unwrap();
    model.visit(1, "empty");
    model.cluster(ClusterCommand::Split { vgroup: VgroupId(2) });
    model.pass(GRACE_TICKS + 2);
    model.visit(2, "read");
    let final_state = Some(FinalState { next_row: 9, groups: vec![model.world.key("read", "t")] });
    model.cluster(ClusterCommand::ForgetRetired { vgroup: VgroupId(2), drained: true, final_state });
    model.visit(3, "empty");
    model.pass(GRACE_TICKS + 2);
    assert_eq!(model.groups(), ["read"]);
}

#[test]
fn a_removal_waits_for_an_owner_that_is_being_restored() {
    let key = World::new(1).key("g", "t");
    assert!(Work::RemoveGroups(DATABASE).waits_for(&Work::RestoreOwner(key, VgroupId(2))));
}

/// Members come and go, and anyone who ever had a token tries to commit, while removals advance, vgroups fail and the
/// leader changes.
#[test]
fn exactly_the_groups_without_members_and_offsets_go() {
    let mut removed = 0;
    for seed in 0..100 {
        let (mut random, mut model) = (StdRng::seed_from_u64(seed), Model::new(3));
        let mut tokens = Vec::<(VgroupId, GroupKey, ConsumerId, Epoch)>::new();
        for _ in 0..400 {
            let id = random.random_range(0..12_u64);
            let (spec, before) = (World::spec(id, &format!("g{}", id % 8)), model.groups().len());
            match random.random_range(0..100) {
                // Refused while the consumer's last change is being applied.
                0..8 => drop(model.world.subscribe_as(spec, &["t"])),
                8..28 => model.world.subscribe_as(spec, &[]).unwrap(),
                28..32 => model.world.plan(),
                32..44 => model.world.drive(),
                44..48 => model.world.tick(),
                48..52 if !tokens.is_empty() => {
                    let (vgroup, key, consumer, epoch) = tokens[random.random_range(0..tokens.len())].clone();
                    if model.world.accepts(vgroup, &key, consumer, epoch) {
                        model.offsets.insert((vgroup, key));
                    }
                }
                52..54 => model.world.broken = [VgroupId(random.random_range(2..5))].into(),
                54..58 => model.world.broken.clear(),
                58 => {
                    model.world.restart();
                    model.running = None;
                }
                59..70 => _ = model.hasten(),
                _ => _ = model.step(),
            }
            removed += before.saturating_sub(model.groups().len());
            let World { state, fence, .. } = &model.world;
            for (&(vgroup, topic, ref group), &(epoch, owner)) in fence {
                let key = GroupKey { topic, group: group.clone() };
                assert!(state.group(&key).is_some(), "seed {seed}: only vgroup {vgroup} knows {group}");
                let token = owner.map(|consumer| (vgroup, key, consumer, epoch));
                let new = token.filter(|token| !tokens.contains(token));
                tokens.extend(new);
            }
            assert!(model.offsets.iter().all(|(_, key)| state.group(key).is_some()), "seed {seed}");
            assert!(state.wanted_members().keys().all(|key| state.group(key).is_some()), "seed {seed}");
        }
        // The members time out.
        model.world.broken.clear();
        model.pass(3 * GRACE_TICKS);
        model.pass_timeout_grace();
        let expected = BTreeSet::from_iter(model.offsets.iter().map(|(_, key)| key.group.as_str()));
        assert_eq!(BTreeSet::from_iter(model.groups()), expected, "seed {seed}");
        assert!(
            model.world.fence.keys().all(|(_, _, group)| expected.contains(group.as_str())),
            "seed {seed}"
        );
    }
    assert!(removed > 100, "few removals have raced with members: {removed}");
}
