//! The default of WAL_UNREAD_PERIOD, and how the option is shown.

use super::Fixture;

async fn period(db: &Fixture, name: &str) -> Vec<String> {
    db.sql(&format!("SELECT wal_unread_period FROM information_schema.ins_databases WHERE name = '{name}'"))
        .await
}

async fn show_create(db: &Fixture, name: &str) -> String {
    db.column(&db.root, &format!("SHOW CREATE DATABASE {name}"), 1).await.unwrap().remove(0)
}

#[tokio::test]
async fn only_a_database_without_its_own_retention_gets_a_week_and_a_copy_is_equal() {
    let db = Fixture::new().await;
    for (options, expected) in [
        ("", "604800"),
        ("WAL_RETENTION_PERIOD 3600", "0"),
        ("WAL_RETENTION_SIZE 100", "0"),
        ("WAL_UNREAD_PERIOD 0", "0"),
        ("WAL_RETENTION_PERIOD 5 WAL_UNREAD_PERIOD -1", "-1"),
    ] {
        db.sql(&format!("CREATE DATABASE e VGROUPS 1 {options}")).await;
        assert_eq!(period(&db, "e").await, [expected], "{options}");
        let shown = show_create(&db, "e").await;
        db.sql("DROP DATABASE e").await;
        db.sql(&shown).await;
        assert_eq!(period(&db, "e").await, [expected], "{shown}");
        let comment =
            if expected == "0" { String::new() } else { format!(" /*! WAL_UNREAD_PERIOD {expected} */") };
        assert!(shown.ends_with(&format!("KEEP_TIME_OFFSET 0{comment}")), "{shown}");
        db.sql("DROP DATABASE e").await;
    }
    db.sql("ALTER DATABASE d WAL_UNREAD_PERIOD 60").await;
    db.sql("ALTER DATABASE d WAL_RETENTION_PERIOD 10").await;
    assert_eq!(period(&db, "d").await, ["60"]);
}
