//! The options and statements of tiering on a server without a cold store, and DEFAULT_POLICY.

use model::Code;

use super::Fixture;
use super::no_effect::note;

async fn show_create(f: &Fixture, name: &str) -> String {
    f.column(&f.root, &format!("SHOW CREATE DATABASE {name}"), 1).await.unwrap().remove(0)
}

async fn code(f: &Fixture, sql: &str) -> Code {
    f.try_sql(&f.root, sql).await.unwrap_err().code()
}

#[tokio::test]
async fn the_options_are_shown_only_when_set_and_a_copy_has_them() {
    let f = Fixture::new().await;
    let plain = show_create(&f, "d").await;
    assert!(!plain.contains("SS_KEEPLOCAL") && !plain.contains("DEFAULT_POLICY"), "{plain}");
    let noted = note(&f, "ALTER DATABASE d SS_KEEPLOCAL 525600m DEFAULT_POLICY 'It''s'").await;
    assert!(noted.contains("no file moves on dnodes=1"), "{noted}");
    let shown = show_create(&f, "d").await;
    assert!(shown.contains(" SS_KEEPLOCAL 365d DEFAULT_POLICY 'It''s'"), "{shown}");
    let copy = shown.replacen("`d`", "`e`", 1);
    f.sql(&copy).await;
    assert_eq!(show_create(&f, "e").await, copy);
    assert_eq!(note(&f, "ALTER DATABASE d SS_KEEPLOCAL 0 DEFAULT_POLICY 'autogen'").await, "");
    assert_eq!(show_create(&f, "d").await, plain);

    let noted = note(&f, "CREATE DATABASE `_ingest` VGROUPS 1 SS_KEEPLOCAL 1d").await;
    assert!(noted.contains("stay on the local disk"), "{noted}");
    assert!(!show_create(&f, "`_ingest`").await.contains("SS_KEEPLOCAL"));
}

#[tokio::test]
async fn without_a_cold_store_every_byte_is_local() {
    let f = Fixture::new().await;
    f.sql("INSERT INTO t USING s TAGS (1) VALUES (now - 30d, 1)").await;
    f.sql("FLUSH DATABASE d").await;
    f.sql("ALTER DATABASE d SS_KEEPLOCAL 1d").await;
    assert_eq!(code(&f, "SSMIGRATE DATABASE d").await, Code::TieringNotConfigured);
    let refusal = f.try_sql(&f.root, "SSMIGRATE DATABASE d TO LOCAL").await.unwrap_err();
    assert!(refusal.help().contains("SS_KEEPLOCAL 0"), "{refusal}");
    for sql in [
        "SELECT remote_bytes FROM information_schema.ins_filesets WHERE total_size > 0",
        "SELECT SUM(ss) FROM information_schema.ins_disk_usage",
        "SELECT requests FROM information_schema.ins_tiering WHERE dnode_id = 1 AND url IS NULL",
    ] {
        assert_eq!(f.sql(sql).await, ["0"], "{sql}");
    }
    assert_eq!(note(&f, "CHECK DATABASE d").await, "");
}
