//! CHECK DATABASE, the statements on clocks, and readiness.

use model::Code;

use super::{Fixture, PASSWORD, for_60_tables, log_in};

const YEAR_NS: i64 = 365 * 86_400 * 1_000_000_000;

#[tokio::test]
async fn check_database_counts_the_rows_and_names_a_vgroup_that_cannot_be_asked() {
    let f = Fixture::new().await;
    f.sql(&for_60_tables("INSERT INTO", "t# USING s TAGS (#) VALUES (NOW, #) ")).await;
    let column = async |index| f.column(&f.root, "CHECK DATABASE d", index).await.unwrap();
    assert_eq!(column(2).await, ["ok"; 3]);
    assert_eq!(column(4).await.iter().map(|rows| rows.parse::<u64>().unwrap()).sum::<u64>(), 60);

    let vgroups = f.engine.metadata().catalog().database("d").unwrap().info.vgroups.clone();
    *f.router.unreachable.lock() = Some(vgroups[1]);
    assert_eq!(column(0).await, Vec::from_iter(vgroups.iter().map(ToString::to_string)));
    assert_eq!(column(1).await, ["1", "", "1"]);
    assert_eq!(column(2).await, ["ok", "unchecked", "ok"]);
    assert!(column(6).await[1].contains(Code::Unreachable.message()));
}

#[tokio::test]
async fn only_root_ends_the_grace_period() {
    let f = Fixture::new().await;
    let status = async || f.sql("SELECT status FROM information_schema.ins_clocks").await;
    let note = async || f.sql("SELECT note FROM information_schema.ins_dnodes").await.concat();
    assert_eq!((status().await, note().await), (vec!["ok".to_owned()], String::new()));

    f.engine.clock().jump_ns(-YEAR_NS);
    assert_eq!(status().await, ["waiting"]);
    assert!(!note().await.is_empty());
    let user = log_in(&f.engine, "u", PASSWORD).await;
    assert_eq!(f.try_sql(&user, "CONFIRM CLOCK").await.unwrap_err().code(), Code::NoPrivilege);
    let unknown = f.try_sql(&f.root, "CONFIRM CLOCK ON DNODE 2").await;
    assert_eq!(unknown.unwrap_err().code(), Code::DnodeNotExist);
    assert_eq!(status().await, ["waiting"]);

    f.sql("CONFIRM CLOCK ON DNODE 1").await;
    assert_eq!(status().await, ["ok"]);
}

#[tokio::test]
async fn a_node_is_ready_until_it_stops() {
    let f = Fixture::new().await;
    f.engine.check_ready().unwrap();
    f.sql("DROP DATABASE d").await;
    f.engine.check_ready().unwrap();
    f.engine.begin_shutdown();
    assert_eq!(f.engine.check_ready().unwrap_err().code(), Code::ShuttingDown);
}
