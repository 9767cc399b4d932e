//! The alarms of a user whose only access is by grants on tags.

use engine::Session;
use model::Code;
use model::rules::Alarm;

use super::alarm_history::{
    DAY_MS, HOT, SECOND_NS, SUMMARY, alternate, await_alarms, now_ms, raise_in_chain,
};
use super::{Fixture, PASSWORD, log_in};
use crate::{AlarmFilter, AlertSupervisor};

fn all() -> AlarmFilter<'static> {
    AlarmFilter { statuses: &Alarm::STATUSES, ..AlarmFilter::default() }
}

/// The tables of the user's alarms, on which SHOW ALARMS and the calls of the console must agree.
async fn alarmed(f: &Fixture, session: &Session) -> Vec<String> {
    let (rules, mut shown) = (&f.services.rules, f.column(session, "SHOW ALARMS", 2).await.unwrap());
    let listed = rules.list_alarms(session, all(), 0..10_000).await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|it| it.alarm.originator.name.clone())), shown);
    let counted: u64 = rules.count_alarms(session).await.unwrap().iter().map(|it| it.count).sum();
    let selected = rules.count_selected_alarms(session, all()).await.unwrap();
    assert_eq!([counted, selected], [shown.len() as u64; 2]);
    shown.sort();
    shown
}

#[tokio::test]
async fn she_reads_the_alarms_of_her_tables_and_changes_none() {
    let f = Fixture::new().await;
    let u = log_in(&f.engine, "u", PASSWORD).await;
    f.sql("GRANT READ ON d.s WITH k = 1 TO u").await;
    f.sql("INSERT INTO mine USING s TAGS (1) VALUES (NOW, 9) other USING s TAGS (2) VALUES (NOW, 9)").await;
    f.sql("CREATE DATABASE e").await;
    f.sql("CREATE STABLE e.s (ts TIMESTAMP, v INT) TAGS (k INT)").await;
    f.sql(HOT).await;
    f.sql("CREATE ALERT namesake ON e.s WHEN v > 5").await;
    f.sql("CREATE ALERT total EVERY 1s AS SELECT tbname, MAX(v) AS v FROM d.s GROUP BY tbname").await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    f.sql("INSERT INTO mine VALUES (NOW + 1s, 9) other VALUES (NOW + 1s, 9)").await;
    f.sql("INSERT INTO e.mine USING e.s TAGS (1) VALUES (NOW, 9)").await;
    await_alarms(&f, 5, "db_id > 0", SECOND_NS).await;

    assert_eq!(alarmed(&f, &u).await, ["mine"]);
    let search = AlarmFilter { search: "other", ..all() };
    assert_eq!(f.services.rules.count_selected_alarms(&u, search).await.unwrap(), 0);
    let listed = f.services.rules.list_alarms(&u, all(), 0..9).await.unwrap().remove(0);
    assert_eq!((listed.alarm.kind.as_str(), listed.may_change), ("hot", false));
    for verb in ["ACK", "CLEAR"] {
        let refusal = f.try_sql(&u, &format!("{verb} ALARM '{}'", listed.alarm.id)).await.unwrap_err();
        assert_eq!(refusal.code(), Code::AlarmNotExist);
    }
    let refusal = f.try_sql(&u, "SELECT * FROM _executor.alarms").await.unwrap_err();
    assert_eq!(refusal.code(), Code::PermissionDenied);

    f.sql("ALTER TABLE other SET TAG k = 1").await;
    f.sql("ALTER TABLE mine SET TAG k = 2").await;
    assert_eq!(alarmed(&f, &u).await, ["other"]);
    f.sql("GRANT READ ON e.* TO u").await;
    assert_eq!(alarmed(&f, &u).await, ["mine", "other"]);
    f.sql("REVOKE READ ON d.s FROM u").await;
    assert_eq!(f.column(&u, "SHOW ALARMS", 3).await.unwrap(), ["namesake"]);
}

#[tokio::test]
async fn a_recreated_table_inherits_no_alarm() {
    // The second condition matches so many tables that only those with an alarm are named.
    for condition in ["WITH k = 1", "WITH k < 3", ""] {
        let f = Fixture::new().await;
        let u = log_in(&f.engine, "u", PASSWORD).await;
        f.sql(&format!("GRANT READ ON d.s {condition} TO u")).await;
        let quiet = String::from_iter((0..600).map(|n| format!(" quiet{n} USING s TAGS (2)")));
        f.sql(&format!("CREATE TABLE t USING s TAGS (1) far USING s TAGS (3){quiet}")).await;
        raise_in_chain(&f, "t").await;
        raise_in_chain(&f, "far").await;
        let far = Vec::from_iter(condition.is_empty().then_some("far"));
        let with_t = [far.as_slice(), &["t"]].concat();
        assert_eq!(alarmed(&f, &u).await, with_t, "{condition}");

        f.sql("DROP TABLE t").await;
        assert_eq!(alarmed(&f, &u).await, far, "{condition}");
        f.sql("CREATE TABLE t USING s TAGS (1)").await;
        assert_eq!(alarmed(&f, &u).await, far, "{condition}");

        let old = f.sql("SELECT id FROM _executor.alarms WHERE originator = 't'").await.concat();
        f.sql(&format!("CLEAR ALARM '{old}'")).await;
        assert!(raise_in_chain(&f, "t").await);
        assert_eq!(alarmed(&f, &u).await, with_t, "{condition}");
        assert!(!f.try_sql(&u, "SHOW ALARMS").await.unwrap().contains(&old));
    }
}

#[tokio::test]
async fn she_gets_no_summary_because_it_counts_the_alarms_of_others() {
    let f = Fixture::new().await;
    let u = log_in(&f.engine, "u", PASSWORD).await;
    f.sql("GRANT READ ON d.s WITH k = 1 TO u").await;
    f.sql(HOT).await;
    alternate(&f, "t", now_ms(&f) - 90 * DAY_MS, 4).await;
    let _supervisor = AlertSupervisor::start(&f.services.rules);
    await_alarms(&f, 1, SUMMARY, SECOND_NS).await;

    let parse = |text: &String| model::alert::Details::parse(text).unwrap();
    let mut expected = Vec::from_iter(f.column(&f.root, "SHOW ALARMS", 10).await.unwrap().iter().map(parse));
    assert!(expected[0].summary.take().is_some());
    assert_eq!(Vec::from_iter(f.column(&u, "SHOW ALARMS", 10).await.unwrap().iter().map(parse)), expected);
    let listed = f.services.rules.list_alarms(&u, all(), 0..9).await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(|it| parse(&it.alarm.details))), expected);
}
