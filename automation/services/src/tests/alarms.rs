//! Alarms, through the calls of nodes.

use std::sync::Arc;

use engine::Session;
use futures::future::join_all;
use model::Code;
use model::rules::{
    AlarmAction, AlarmCall, AlarmState, Call, EntityType, Originator, Reply, Request, Severity, Uuid,
};

use super::{Fixture, PASSWORD, log_in};

const DAY_NS: i64 = 86_400_000_000_000;
const CLEAR: AlarmAction = AlarmAction::Clear { details: None };

fn raise(details: &str) -> AlarmAction {
    AlarmAction::Raise { severity: Severity::Major, start_ms: 1, details: details.to_owned() }
}

impl Fixture {
    async fn alarm_as(
        &self,
        session: &Session,
        (device, cause): (u32, u64),
        action: AlarmAction,
    ) -> model::Result<Option<AlarmState>> {
        let (database, name, stable) = ("d".to_owned(), format!("t{device}"), "s".to_owned());
        let originator = Arc::new(Originator { entity: EntityType::Device, database, name, stable });
        let call = Call::Alarm(AlarmCall { originator, kind: "Hot".into(), cause, is_quiet: true, action });
        let request = Request { chain: Uuid::default(), mark: 0, executions: 0, call };
        let Reply::Alarm(state) = self.services.rules.alarm_call(session, &request, None).await? else {
            panic!()
        };
        Ok(state.map(|state| *state))
    }

    async fn alarm(&self, device: u32, cause: u64, action: AlarmAction) -> Option<AlarmState> {
        self.alarm_as(&self.root, (device, cause), action).await.unwrap()
    }

    async fn alarmed_devices(&self) -> Vec<String> {
        self.sql("SELECT originator FROM _executor.alarms ORDER BY originator").await
    }
}

#[tokio::test]
async fn concurrent_calls_leave_one_active_alarm_for_each_device() {
    let f = Fixture::new().await;
    assert!(f.alarm(0, 1, CLEAR).await.is_none());
    assert!(
        f.engine.metadata().catalog().database("_executor").is_err(),
        "only a new alarm creates the table"
    );
    let states = join_all((0..1_500).map(|n| f.alarm(n / 3, n.into(), raise("{}")))).await;
    assert_eq!(states.iter().flatten().filter(|state| state.is_new).count(), 500);
    assert_eq!(f.sql("SELECT COUNT(*) FROM _executor.alarms").await, ["500"]);
}

#[tokio::test]
async fn an_alarm_that_is_too_large_fails_alone() {
    let f = Fixture::new().await;
    let large = f.alarm_as(&f.root, (1, 1), raise(&"1".repeat(40_000)));
    let (large, _) = tokio::join!(large, f.alarm(2, 2, raise("{}")));
    assert_eq!(large.unwrap_err().code(), Code::RuleLimit);
    assert_eq!(f.alarmed_devices().await, ["t2"]);
}

#[tokio::test]
async fn alarms_are_loaded_again_after_a_split() {
    let f = Fixture::new().await;
    let active = f.alarm(1, 1, raise("1")).await.unwrap().alarm;
    f.alarm(2, 2, raise("2")).await;
    let cleared = f.alarm(2, 3, CLEAR).await.unwrap().alarm;
    let vgroup = f.engine.metadata().catalog().database("_executor").unwrap().info.vgroups[0];
    f.sql(&format!("SPLIT VGROUP {vgroup}")).await;
    assert_eq!(f.alarm(1, 4, AlarmAction::Current).await.unwrap().alarm, active);
    assert_eq!(f.alarm(2, 3, CLEAR).await.unwrap().alarm, cleared, "the same cause gets the same answer");
    assert!(f.alarm(2, 5, CLEAR).await.is_none());
    assert!(!f.alarm(1, 6, raise("3")).await.unwrap().is_new);
}

#[tokio::test]
async fn only_cleared_alarms_expire() {
    let f = Fixture::new().await;
    for device in 1..=6 {
        f.alarm(device, 1, raise("{}")).await;
    }
    for device in [1, 2, 4, 6] {
        f.alarm(device, 2, CLEAR).await;
    }
    f.engine.clock().advance_ns(400 * DAY_NS);
    f.alarm(5, 2, CLEAR).await;
    f.services.rules.clean_up().await;
    assert_eq!(f.alarmed_devices().await, ["t3", "t5"]);
    assert!(!f.alarm(3, 3, raise("{}")).await.unwrap().is_new);
}

#[tokio::test]
async fn no_alarm_expires_after_a_clock_jump_until_the_clock_is_confirmed() {
    let f = Fixture::new().await;
    f.alarm(1, 1, raise("{}")).await;
    f.alarm(1, 2, CLEAR).await;
    f.engine.clock().jump_ns(400 * DAY_NS);
    f.services.rules.clean_up().await;
    assert_eq!(f.alarmed_devices().await, ["t1"]);

    f.sql("CONFIRM CLOCK").await;
    f.services.rules.clean_up().await;
    assert!(f.alarmed_devices().await.is_empty());
}

#[tokio::test]
async fn privileges_are_those_on_the_database() {
    let f = Fixture::new().await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    let id = f.alarm(1, 1, raise("{}")).await.unwrap().alarm.id;
    let ack = format!("ACK ALARM '{id}'");
    assert!(f.try_sql(&user, "SHOW ALARMS").await.unwrap().is_empty());
    assert!(f.alarm_as(&user, (1, 2), AlarmAction::Current).await.is_err());

    f.sql("GRANT READ ON d.* TO u").await;
    assert_eq!(f.try_sql(&user, "SHOW ALARMS").await.unwrap(), [id.to_string()]);
    assert_eq!(f.try_sql(&user, &ack).await.unwrap_err().code(), Code::AlarmNotExist);
    assert_eq!(f.alarm_as(&user, (1, 2), CLEAR).await.unwrap_err().code(), Code::PermissionDenied);

    f.sql("GRANT WRITE ON d.* TO u").await;
    f.try_sql(&user, &ack).await.unwrap();
    assert_eq!(f.alarm_as(&user, (1, 2), CLEAR).await.unwrap().unwrap().alarm.status(), "CLEARED_ACK");
}

#[tokio::test]
async fn a_new_database_does_not_inherit_the_alarms_of_its_name() {
    let f = Fixture::new().await;
    f.alarm(1, 1, raise("{}")).await;
    f.sql("DROP DATABASE d").await;
    f.sql("CREATE DATABASE d VGROUPS 1").await;
    assert!(f.alarm(1, 2, AlarmAction::Current).await.is_none());
    f.services.rules.clean_up().await;
    assert!(f.alarmed_devices().await.is_empty());
}
