use model::executor::{QueueStatus, Report, RuleReport};
use model::integration::SecretJson;
use model::rules::{Binding, Chain, QueueSettings, Uuid};

use super::{SESSION_MS, World, report};
use crate::registry::{Registry, SETTLE_MS};
use crate::spec::Grant;
use crate::state::{Command, QueueChange, ROOT, RootChain, RuleChange};

const QUEUE: Uuid = Uuid([9; 16]);
const CHAIN: Uuid = Uuid([8; 16]);
const NONE: [&str; 0] = [];

impl World {
    fn with_bound_queue() -> Self {
        let mut world = Self::new(&[]);
        world.create_queue();
        world.bind();
        world
    }

    fn change(&mut self, by: &str, change: RuleChange) {
        self.db.run(Command::Rules { by: by.into(), change }).unwrap();
    }

    fn create_queue(&mut self) {
        let (name, settings) = ("q".into(), QueueSettings::default());
        self.change(ROOT, RuleChange::CreateQueue { id: QUEUE, name, settings, if_not_exists: false });
    }

    fn bind(&mut self) {
        let binding = Binding { topic: "t".into(), kind: "K".into() };
        let change = QueueChange::Bind { binding, start: Vec::new() };
        self.change(ROOT, RuleChange::AlterQueue { id: QUEUE, change });
    }

    fn save_chain(&mut self, by: &str) {
        let (name, owner, document) = ("c".into(), String::new(), SecretJson("{}".into()));
        let chain = Chain { id: CHAIN, name, owner, created_ms: 0, revision: 0, document, calls: Vec::new() };
        self.change(by, RuleChange::SaveChains { chains: vec![chain], root: None });
    }

    /// The report of an executor that has the current catalog, and places its singletons among `executors`.
    fn current(&self, service_id: &str, executors: &[&str]) -> Report {
        let rules = RuleReport { revision: self.db.metadata().rules().revision, ..RuleReport::default() };
        let executors = executors.iter().map(|id| (*id).to_owned()).collect();
        Report { rules, executors, ..report(service_id, &[]) }
    }

    fn hosts(&mut self, service_id: &str, executors: &[&str]) -> Vec<String> {
        self.sync(self.current(service_id, executors)).unwrap().orders.executors
    }
}

#[test]
fn the_catalog_is_sent_once_there_is_something_to_run_and_then_when_it_changes() {
    let uses: [fn(&mut World); 2] = [World::bind, |world| world.save_chain(ROOT)];
    for first_use in uses {
        let mut world = World::new(&[]);
        world.create_queue();
        let answer = world.sync(report("a", &[])).unwrap();
        assert!(!answer.is_urgent && answer.orders.rules.is_none() && answer.orders.executors.is_empty());
        first_use(&mut world);
        let answer = world.sync(report("a", &[])).unwrap();
        assert!(answer.is_urgent && answer.orders.rules.is_some());
        let current = world.current("a", &["a"]);
        let answer = world.sync(current.clone()).unwrap();
        assert!(!answer.is_urgent && answer.orders.rules.is_none());
        world.save_chain(ROOT);
        assert!(world.sync(current).unwrap().orders.rules.is_some());
    }
}

#[test]
fn singletons_move_only_after_all_executors_have_stopped_them_or_timed_out() {
    let mut world = World::with_bound_queue();
    assert_eq!(world.hosts("a", &[]), ["a"]);
    assert_eq!(world.hosts("b", &[]), NONE, "a may have started already");
    assert_eq!(world.hosts("a", &["a"]), NONE);
    assert_eq!(world.hosts("b", &[]), NONE);
    assert!(world.registry.report(world.current("a", &[]), 0).unwrap(), "it wakes the others");
    assert_eq!(world.hosts("b", &[]), ["a", "b"]);
    assert_eq!(world.hosts("a", &[]), ["a", "b"]);

    world.now_ms = u64::from(SESSION_MS) - 1;
    assert_eq!(world.hosts("a", &["a", "b"]), ["a", "b"]);
    world.now_ms += 1;
    assert_eq!(world.hosts("a", &["a", "b"]), NONE);
    assert_eq!(world.hosts("a", &[]), ["a"]);
}

#[test]
fn a_leaving_executor_is_listed_until_its_queues_and_singletons_have_stopped() {
    let mut world = World::with_bound_queue();
    let mut leaving = Report { is_leaving: true, ..world.current("b", &["a", "b"]) };
    world.sync(leaving.clone()).unwrap();
    assert_eq!(world.hosts("a", &[]), NONE);
    leaving.executors.clear();
    leaving.rules.queues.push(QueueStatus::default());
    world.sync(leaving.clone()).unwrap();
    assert_eq!(world.hosts("a", &[]), ["a"]);
    assert_eq!(world.registry.list(&world.db.metadata(), 0).executors[1].rules.queues.len(), 1);
    leaving.rules.queues.clear();
    world.sync(leaving).unwrap();
    assert_eq!(world.registry.list(&world.db.metadata(), 0).executors.len(), 1);
}

#[test]
fn a_new_leader_leaves_the_singletons_where_they_are() {
    let mut world = World { registry: Registry::new(true, 0), ..World::with_bound_queue() };
    assert_eq!(world.hosts("a", &["a", "b"]), ["a", "b"]);
    assert_eq!(world.hosts("b", &["a", "b"]), ["a", "b"]);
    world.now_ms = SETTLE_MS;
    assert!(!world.sync(world.current("a", &["a", "b"])).unwrap().is_urgent);
}

#[test]
fn a_queue_is_paused_while_the_owner_of_its_root_chain_may_not_read_its_topics() {
    let mut world = World::with_bound_queue();
    world.db.grant_ann(Grant::CreateIntegration);
    world.db.grant_ann(Grant::Subscribe("t".into()));
    world.save_chain("ann");
    let root = Some(RootChain { queue: QUEUE, chain: CHAIN });
    world.change(ROOT, RuleChange::SaveChains { chains: Vec::new(), root });
    let current = world.current("a", &["a"]);
    assert!(world.sync(current.clone()).unwrap().orders.paused.is_empty());

    world.db.revoke_ann(Grant::Subscribe("t".into()));
    let answer = world.sync(current.clone()).unwrap();
    let [(QUEUE, reason)] = &answer.orders.paused[..] else { panic!("{answer:?}") };
    assert!(answer.is_urgent && reason.message().ends_with("lacks SUBSCRIBE on topic t"), "{reason}");
    let paused = Report { paused: answer.orders.paused, ..current };
    assert!(!world.sync(paused.clone()).unwrap().is_urgent);

    let (by, name) = (ROOT.into(), "ann".into());
    let disable =
        Command::AlterUser { by, name, hash: None, enable: Some(false), sysinfo: None, createdb: None };
    world.db.run(disable).unwrap();
    assert!(world.sync(paused).unwrap().orders.paused[0].1.message().ends_with("is disabled"));
}
