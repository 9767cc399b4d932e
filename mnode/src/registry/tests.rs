mod rules;

use model::executor::{Check, Phase};
use model::integration::SecretJson;

use super::checks::CHECKS_MAX;
use super::placement::fnv1a;
use super::*;
use crate::spec::Grant;
use crate::state::integration_tests::{Fixture, id, integration, source, write_on_d};
use crate::state::{Command, ROOT};

const SESSION_MS: u32 = 6_000;

/// The report of an executor that runs the first revision of these integrations.
pub(crate) fn report(service_id: &str, running: &[IntegrationId]) -> Report {
    let status = |id: &IntegrationId| Status {
        id: *id,
        revision: 1,
        phase: Phase::Active,
        is_degraded: false,
        error: None,
        processed: 0,
        errors: 0,
        retries: 0,
        lag: None,
    };
    Report {
        service_id: service_id.into(),
        incarnation: 1,
        process: Process { release: model::Release::current(), ..Process::default() },
        types: vec![SinkType::Http],
        session_timeout_ms: SESSION_MS,
        wait_ms: 1_000,
        running: running.iter().map(status).collect(),
        rules: RuleReport::default(),
        executors: Vec::new(),
        paused: Vec::new(),
        recalculate_delay_ms: 0,
        checking: Vec::new(),
        checked: Vec::new(),
        is_leaving: false,
    }
}

pub(crate) fn check(timeout_ms: u32) -> Check {
    Check {
        sink: SinkType::Http,
        configuration: SecretJson("{}".into()),
        connect: false,
        timeout_ms,
        filters: Vec::new(),
        mqtt_listeners: Vec::new(),
        notes_default_strategy: false,
        source: None,
    }
}

struct World {
    db: Fixture,
    registry: Registry,
    now_ms: u64,
}

impl World {
    fn new(integrations: &[IntegrationId]) -> Self {
        let mut db = Fixture::new();
        integrations.iter().for_each(|id| db.create(ROOT, integration(id.0[0])).unwrap());
        Self { db, registry: Registry::new(false, 100), now_ms: 0 }
    }

    fn sync(&mut self, report: Report) -> Result<Answer> {
        let (service_id, incarnation) = (report.service_id.clone(), report.incarnation);
        self.registry.report(report, self.now_ms)?;
        self.registry.orders(&self.db.metadata(), &service_id, incarnation, self.now_ms)
    }

    fn assigned(&mut self, service_id: &str, running: &[IntegrationId]) -> Vec<IntegrationId> {
        self.sync(report(service_id, running)).unwrap().orders.assigned
    }

    /// The ids and remaining times of the checks that are sent in answer.
    fn checks(&mut self, report: Report) -> Vec<(u64, u32)> {
        self.sync(report).unwrap().orders.checks.iter().map(|(id, check)| (*id, check.timeout_ms)).collect()
    }

    fn reasons(&mut self) -> Vec<String> {
        let listed = self.registry.list(&self.db.metadata(), self.now_ms);
        listed.unassigned.into_iter().map(|(_, reason)| reason).collect()
    }
}

/// Falls to the second of two executors.
const ODD: IntegrationId = id(1);

#[test]
fn the_hash_is_fnv_1a() {
    assert_eq!(fnv1a(b"foobar"), 0x8594_4171_f739_67e8);
    assert_eq!(fnv1a(&ODD.0) % 2, 1);
}

#[test]
fn each_integration_goes_to_one_eligible_executor_by_its_hash() {
    let ids: Vec<_> = (1..=20).map(id).collect();
    let mut world = World::new(&ids);
    world.sync(Report { types: Vec::new(), ..report("0", &[]) }).unwrap();
    assert_eq!(world.reasons(), vec!["no executor for type HTTP"; 20]);
    for service_id in ["c", "a", "b"] {
        world.registry.report(report(service_id, &[]), 0).unwrap();
    }
    for (index, service_id) in (0..).zip(["a", "b", "c"]) {
        let expected: Vec<_> = ids.iter().copied().filter(|id| fnv1a(&id.0) % 3 == index).collect();
        assert!(!expected.is_empty());
        assert_eq!(world.assigned(service_id, &[]), expected);
    }
    assert!(world.reasons().is_empty());
}

#[test]
fn orders_are_urgent_only_while_they_differ_from_the_report() {
    let mut world = World::new(&[ODD]);
    let summary =
        |answer: Answer| (answer.is_urgent, answer.orders.assigned.len(), answer.orders.definitions.len());
    assert_eq!(summary(world.sync(report("a", &[])).unwrap()), (true, 1, 1));
    assert_eq!(summary(world.sync(report("a", &[ODD])).unwrap()), (false, 1, 0));
    assert!(!world.registry.report(report("a", &[ODD]), 0).unwrap(), "a heartbeat wakes nobody");
    world.db.update(ROOT, 1, |_| ()).unwrap();
    assert_eq!(summary(world.sync(report("a", &[ODD])).unwrap()), (true, 1, 1));
    world.db.update(ROOT, 1, |i| i.disabled_ms = Some(0)).unwrap();
    assert_eq!(summary(world.sync(report("a", &[ODD])).unwrap()), (true, 0, 0));
    assert_eq!(summary(world.sync(report("a", &[])).unwrap()), (false, 0, 0));
    assert!(world.reasons().is_empty());
}

#[test]
fn the_new_owner_waits_until_the_old_one_has_stopped() {
    let mut world = World::new(&[ODD]);
    assert_eq!(world.assigned("a", &[]), [ODD]);
    assert_eq!(world.assigned("b", &[]), [], "a may have started it without having reported that");
    assert_eq!(world.assigned("a", &[ODD]), []);
    assert_eq!(world.assigned("b", &[]), []);
    assert_eq!(world.reasons(), ["waiting for executor a to stop it"]);
    assert!(world.registry.report(report("a", &[]), 0).unwrap());
    assert_eq!(world.assigned("b", &[]), [ODD]);
}

#[test]
fn a_spread_integration_runs_on_every_eligible_executor() {
    let mut world = World::new(&[ODD]);
    world.db.update(ROOT, 1, |i| i.is_spread = true).unwrap();
    assert_eq!(
        world.sync(Report { types: vec![SinkType::Kafka], ..report("k", &[]) }).unwrap().orders.assigned,
        []
    );
    assert_eq!(world.reasons(), ["no executor for type HTTP"]);
    assert_eq!([world.assigned("a", &[]), world.assigned("b", &[])], [[ODD], [ODD]]);

    world.db.update(ROOT, 1, |i| i.is_spread = false).unwrap();
    assert_eq!([world.assigned("a", &[ODD]), world.assigned("b", &[ODD])], [vec![], vec![ODD]]);

    world.db.update(ROOT, 1, |i| i.is_spread = true).unwrap();
    world.registry = Registry::new(true, 100);
    let kept = [world.assigned("a", &[ODD]), world.assigned("b", &[ODD]), world.assigned("c", &[])];
    assert_eq!(kept, [vec![ODD], vec![ODD], vec![]], "a new leader first keeps what is running");
}

#[test]
fn the_epoch_changes_with_each_registration() {
    let mut world = World::new(&[]);
    let mut epoch = |incarnation, now_ms| {
        world.registry.report(Report { incarnation, ..report("a", &[]) }, now_ms).unwrap();
        world.registry.list(&world.db.metadata(), now_ms).executors[0].epoch
    };
    assert_eq!([epoch(1, 0), epoch(1, 1), epoch(2, 2), epoch(2, 60_000)], [1, 1, 2, 3]);
}

#[test]
fn a_silent_executor_is_replaced_after_its_session_timeout() {
    let mut world = World::new(&[ODD]);
    assert_eq!(world.assigned("b", &[]), [ODD]);
    world.now_ms = u64::from(SESSION_MS) - 1;
    assert_eq!(world.assigned("a", &[]), []);
    assert_eq!(world.registry.next_deadline_ms(world.now_ms), Some(SESSION_MS.into()));
    world.now_ms += 1;
    assert_eq!(world.assigned("a", &[]), [ODD]);
    assert_eq!(world.registry.list(&world.db.metadata(), world.now_ms).executors.len(), 1);
}

#[test]
fn a_leaving_executor_hands_over_once_it_has_stopped() {
    let mut world = World::new(&[ODD]);
    let leaving = |running| Report { is_leaving: true, ..report("b", running) };
    assert_eq!(world.sync(leaving(&[ODD])).unwrap().orders.assigned, []);
    assert_eq!(world.assigned("a", &[]), []);
    assert!(world.sync(leaving(&[])).unwrap().is_urgent);
    assert_eq!(world.assigned("a", &[]), [ODD]);
    assert_eq!(world.registry.list(&world.db.metadata(), 0).executors.len(), 1);
}

#[test]
fn a_new_leader_of_a_cluster_first_keeps_what_is_running() {
    let mut world = World { registry: Registry::new(true, 100), ..World::new(&[id(1), id(2)]) };
    assert_eq!(world.assigned("a", &[id(2)]), [id(2)]);
    assert_eq!(world.registry.next_deadline_ms(0), Some(SETTLE_MS));
    world.now_ms = SETTLE_MS - 1;
    assert_eq!(world.assigned("a", &[id(2)]), [id(2)]);
    world.now_ms = SETTLE_MS;
    assert_eq!(world.assigned("a", &[id(2)]), [id(1), id(2)]);
}

#[test]
fn of_two_processes_with_one_service_id_the_earlier_is_refused() {
    let mut world = World::new(&[ODD]);
    let later = || Report { incarnation: 2, ..report("a", &[]) };
    world.assigned("a", &[ODD]);
    for _ in 0..3 {
        assert_eq!(world.sync(later()).unwrap().orders.assigned, [ODD]);
        let error = world.sync(report("a", &[ODD])).unwrap_err();
        assert_eq!(error.code(), Code::InvalidConfig);
        assert!(error.message().contains("service_id=a"), "{error}");
    }
    assert!(world.registry.orders(&world.db.metadata(), "a", 1, 0).is_err(), "its waiting call fails too");
    world.now_ms = SESSION_MS.into();
    assert_eq!(world.assigned("a", &[]), [ODD]);
}

#[test]
fn service_ids_and_their_number_are_limited() {
    let mut registry = Registry::new(false, 0);
    for service_id in [String::new(), "s".repeat(SERVICE_ID_BYTES_MAX + 1)] {
        assert_eq!(registry.report(report(&service_id, &[]), 0).unwrap_err().code(), Code::InvalidConfig);
    }
    let accepted = (0..=EXECUTORS_MAX).filter(|n| registry.report(report(&n.to_string(), &[]), 0).is_ok());
    assert_eq!(accepted.count(), EXECUTORS_MAX);
    registry.report(report("0", &[]), 0).unwrap();
}

#[test]
fn an_integration_runs_only_while_its_owner_may_read_its_topics() {
    let mut world = World::new(&[]);
    world.db.create_as_ann();
    world.db.revoke_ann(Grant::Subscribe("t".into()));
    assert_eq!(world.assigned("a", &[ODD]), []);
    assert_eq!(world.reasons(), ["its owner ann lacks SUBSCRIBE on topic t"]);
    world.db.grant_ann(Grant::Subscribe("t".into()));
    assert_eq!(world.assigned("a", &[]), [ODD]);

    let (by, name) = (ROOT.into(), "ann".into());
    let disable =
        Command::AlterUser { by, name, hash: None, enable: Some(false), sysinfo: None, createdb: None };
    world.db.run(disable).unwrap();
    assert_eq!(world.assigned("a", &[ODD]), []);
    assert_eq!(world.reasons(), ["its owner ann is disabled"]);
}

#[test]
fn a_spread_source_is_shared_while_its_owner_may_write() {
    let mut world = World::new(&[]);
    world.db.grant_ann(Grant::CreateIntegration);
    world.db.grant_ann(write_on_d());
    world.db.create("ann", source(1, "d")).unwrap();
    world.db.update("ann", 1, |i| i.is_spread = true).unwrap();
    let shares = |world: &mut World, service_id: &str| {
        world.sync(Report { types: vec![SinkType::Mqtt], ..report(service_id, &[]) }).unwrap().orders.shares
    };
    assert_eq!(shares(&mut world, "b"), [(ODD, Share { index: 0, count: 1 })]);
    assert_eq!(shares(&mut world, "a"), [(ODD, Share { index: 0, count: 2 })]);
    assert_eq!(shares(&mut world, "b"), [(ODD, Share { index: 1, count: 2 })]);

    world.db.revoke_ann(write_on_d());
    assert!(shares(&mut world, "a").is_empty());
    assert_eq!(world.reasons(), ["its owner ann lacks WRITE on database d"]);
}

#[test]
fn a_check_waits_for_an_executor_and_is_resent_until_it_is_answered() {
    let mut world = World::new(&[]);
    let id = world.registry.begin_check(ODD, check(20_000), 0).unwrap();
    world.now_ms = 1_000;
    assert_eq!(world.checks(report("b", &[])), [(id, 19_000)]);
    assert_eq!(world.checks(report("a", &[])), []);
    assert_eq!(world.checks(report("b", &[])), [(id, 19_000)]);
    assert_eq!(world.checks(Report { checking: vec![id], ..report("b", &[]) }), []);

    world.now_ms += u64::from(SESSION_MS);
    assert_eq!(world.checks(report("a", &[])), [(id, 13_000)]);
    assert!(world.registry.check_result(id, world.now_ms).is_none());
    assert_eq!(
        world.checks(Report { checked: vec![(id, Ok(vec!["warning".into()]))], ..report("a", &[]) }),
        []
    );
    assert_eq!(world.registry.check_result(id, world.now_ms).unwrap().unwrap(), ["warning"]);
}

#[test]
fn checks_time_out_and_their_number_is_limited() {
    let mut world = World::new(&[]);
    let id = world.registry.begin_check(ODD, check(20_000), 0).unwrap();
    world.now_ms = 20_000;
    assert_eq!(world.checks(report("a", &[])), []);
    let error = world.registry.check_result(id, world.now_ms).unwrap().unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (Code::NoExecutor, "no executor answered for type HTTP within 20 s")
    );
    world.registry.end_check(id);
    world.sync(Report { checked: vec![(id, Ok(Vec::new()))], ..report("a", &[]) }).unwrap();

    let accepted = (0..=CHECKS_MAX).filter(|_| world.registry.begin_check(ODD, check(1), 0).is_ok());
    assert_eq!(accepted.count(), CHECKS_MAX);
}
