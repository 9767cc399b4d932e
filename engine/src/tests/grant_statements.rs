//! GRANT and REVOKE on tables: what they store, refuse and note.

use model::{Code, SqlDialect, Zone};

use super::{Fixture, PASSWORD, log_in};
use crate::resolve::Found;
use crate::{Outcome, Session};

async fn meters() -> Fixture {
    let db = Fixture::new().await;
    for sql in [
        "CREATE STABLE m (ts TIMESTAMP, v INT) TAGS (ss_owner VARCHAR(24), site NCHAR(8), lat DOUBLE)",
        "CREATE TABLE c USING m TAGS ('u', 'north', 1)",
        "CREATE TABLE t (ts TIMESTAMP, v INT)",
        "CREATE VIEW w AS SELECT * FROM m",
    ] {
        db.sql(sql).await;
    }
    db
}

async fn note(db: &Fixture, sql: &str) -> String {
    match db.engine.execute(&db.root, &db.engine.context(Some("d".into()), Zone::UTC), sql).await.unwrap() {
        Outcome::Noted(note) => note,
        _ => String::new(),
    }
}

async fn listed(db: &Fixture, session: &Session) -> Vec<String> {
    let sql = "SELECT CONCAT_WS('|', user_name, privilege, db_name, table_name, `condition`) AS line \
               FROM information_schema.ins_user_privileges WHERE table_name <> '' ORDER BY line";
    db.try_sql(session, sql).await.unwrap()
}

#[tokio::test]
async fn grants_are_listed_replaced_and_dropped_with_their_objects() {
    let db = meters().await;
    for object in ["m WITH site = 'south'", "t", "w", "* WITH ss_owner = CURRENT_USER()"] {
        db.sql(&format!("GRANT READ ON d.{object} TO u")).await;
    }
    let replacement = r#"GRANT SELECT ON TABLE "d"."m" WITH "site" IN ('north') TO "u""#;
    db.column_in(SqlDialect::Standard, &db.root, replacement, 0).await.unwrap();
    let db = db.restart().await;
    let all = [
        "u|read|d|*|`ss_owner` = CURRENT_USER",
        "u|read|d|m|`site` IN ('north')",
        "u|read|d|t|",
        "u|read|d|w|",
    ];
    assert_eq!(listed(&db, &db.root).await, all);
    for (left, sql) in
        [(3, "DROP VIEW w"), (2, "DROP TABLE t"), (1, "DROP STABLE m"), (0, "REVOKE READ ON d.* FROM u")]
    {
        db.sql(sql).await;
        assert_eq!(listed(&db, &db.root).await, all[..left], "{sql}");
    }
}

#[tokio::test]
async fn refused_statements_store_nothing() {
    let db = meters().await;
    db.sql("CREATE DATABASE _ingest VGROUPS 1").await;
    for (sql, code) in [
        ("GRANT READ ON d.c TO u", Code::InvalidGrant),
        ("GRANT READ ON d.t WITH v = 1 TO u", Code::InvalidGrant),
        ("GRANT READ ON d.w WITH site = 'x' TO u", Code::InvalidGrant),
        ("GRANT READ ON d.m WITH lat = 1 TO u", Code::InvalidGrant),
        ("GRANT READ ON d.m WITH site = 1 TO u", Code::InvalidGrant),
        ("GRANT READ ON d.s WITH k = '1' TO u", Code::InvalidGrant),
        ("GRANT READ ON d.s WITH k LIKE '1' TO u", Code::InvalidGrant),
        ("GRANT READ ON _ingest.* WITH k = 1 TO u", Code::InvalidGrant),
        ("GRANT READ ON d.m WITH v = 1 TO u", Code::InvalidTag),
        ("GRANT READ ON d.m WITH nosuch = 1 TO u", Code::InvalidTag),
        ("GRANT READ ON d.m TO root", Code::GrantConflict),
        ("GRANT READ ON d.m TO nobody", Code::UserNotExist),
        ("GRANT READ ON d.* TO PUBLIC", Code::UserNotExist),
        ("GRANT READ ON nosuch.m TO u", Code::DatabaseNotExist),
    ] {
        assert_eq!(db.try_sql(&db.root, sql).await.map_err(|error| error.code()), Err(code), "{sql}");
    }
    let missing = db.try_sql(&db.root, "DESCRIBE d.nosuch").await.unwrap_err().code();
    for sql in ["GRANT READ ON d.nosuch TO u", "REVOKE READ ON d.nosuch FROM u"] {
        assert_eq!(db.try_sql(&db.root, sql).await.unwrap_err().code(), missing, "{sql}");
    }
    assert_eq!(listed(&db, &db.root).await, [""; 0]);
}

#[tokio::test]
async fn the_hint_of_a_conflict_resolves_it() {
    let db = meters().await;
    let grants = ["d.m WITH site = 'x'", "d.*", "d.* WITH site = 'x'", "*.*", "d.t"];
    db.sql("GRANT WRITE ON d.* TO u").await;
    for sql in grants.map(|object| format!("GRANT READ ON {object} TO u")) {
        let error = db.try_sql(&db.root, &sql).await.unwrap_err();
        assert_eq!(error.code(), Code::GrantConflict, "{sql}");
        db.sql(error.help().strip_prefix("run ").unwrap().strip_suffix(" first").unwrap()).await;
        db.sql(&sql).await;
    }
}

#[tokio::test]
async fn statements_note_what_may_surprise() {
    let db = meters().await;
    for (sql, expected) in [
        ("GRANT READ ON d.m WITH ss_owner = 'u' AND tbname <> 'x' TO u", ""),
        ("GRANT READ ON d.m WITH ss_owner = 'u' OR site = 'x' TO u", "devices can set `site`,"),
        ("GRANT READ ON d.t TO PUBLIC", ""),
        ("GRANT READ ON d.s TO PUBLIC", "every user can now read all tables of `s`"),
        ("GRANT READ ON d.* WITH ss_onwer = 'u' TO PUBLIC", "no super table has the tags"),
        ("GRANT READ ON d.* WITH ss_owner = 7 TO PUBLIC", "`ss_owner` has the type VARCHAR"),
        ("GRANT READ ON d.* WITH ss_owner = CURRENT_USER TO PUBLIC", ""),
        ("ALTER STABLE m DROP TAG lat", ""),
        ("ALTER STABLE m RENAME TAG ss_owner former", "`ss_owner` no longer match by it: 2"),
        ("ALTER STABLE m RENAME TAG former ss_owner", ""),
        ("ALTER STABLE m DROP TAG site", "`site` no longer match by it: 1"),
        ("REVOKE READ ON d.m FROM u", "u still has the grant on all super tables to PUBLIC"),
        ("REVOKE READ ON d.w FROM u", "u had no grant on it"),
        ("GRANT READ ON d.* TO u", ""),
        ("REVOKE READ ON d.t FROM u", "u still reads the whole database"),
        ("REVOKE READ ON d.* FROM u", "u still has the grant on `t` to PUBLIC"),
    ] {
        let note = note(&db, sql).await;
        assert!(note.contains(expected) && note.is_empty() == expected.is_empty(), "{sql}: {note}");
    }
}

#[tokio::test]
async fn a_user_named_public_keeps_her_statements() {
    let db = meters().await;
    let for_all = "GRANT READ ON d.* WITH ss_owner = CURRENT_USER TO PUBLIC";
    db.sql(for_all).await;
    db.sql("REVOKE READ ON d.* FROM PUBLIC").await;
    assert_eq!(listed(&db, &db.root).await, [""; 0]);

    db.sql(&format!("CREATE USER public PASS '{PASSWORD}'")).await;
    db.sql("GRANT READ ON d.* TO public").await;
    let (public, other) =
        (log_in(&db.engine, "public", PASSWORD).await, log_in(&db.engine, "u", PASSWORD).await);
    db.try_sql(&public, "SELECT * FROM m").await.unwrap();
    db.try_sql(&other, "SELECT * FROM m").await.unwrap_err();
    assert!(note(&db, for_all).await.contains("in backticks"));
    assert!(note(&db, "REVOKE READ ON d.* FROM public").await.contains("repeat its WITH"));
    db.sql("GRANT READ ON d.t TO `public`").await;
    assert_eq!(
        listed(&db, &db.root).await,
        ["PUBLIC|read|d|*|`ss_owner` = CURRENT_USER", "public|read|d|t|"]
    );
    db.sql("REVOKE READ ON d.* WITH ss_owner = CURRENT_USER FROM PUBLIC").await;
    assert_eq!(listed(&db, &db.root).await, ["public|read|d|t|"]);
}

#[tokio::test]
async fn owners_grant_and_users_see_only_the_grants_that_concern_them() {
    let db = meters().await;
    db.sql(&format!("CREATE USER maker PASS '{PASSWORD}' CREATEDB 1")).await;
    let (maker, user) =
        (log_in(&db.engine, "maker", PASSWORD).await, log_in(&db.engine, "u", PASSWORD).await);
    for sql in [
        "CREATE DATABASE own VGROUPS 1",
        "CREATE TABLE own.t (ts TIMESTAMP, v INT)",
        "GRANT READ ON own.t TO u",
    ] {
        db.try_sql(&maker, sql).await.unwrap();
    }
    db.sql("GRANT READ ON d.t TO PUBLIC").await;
    db.sql("GRANT READ ON d.w TO maker").await;
    let [public, makers, users] = ["PUBLIC|read|d|t|", "maker|read|d|w|", "u|read|own|t|"];
    assert_eq!(listed(&db, &maker).await, [public, makers, users]);
    assert_eq!(listed(&db, &user).await, [public, users]);

    // The answer does not depend on whether the table exists.
    let statements =
        ["GRANT READ ON d.m TO u", "GRANT READ ON d.nosuch TO u", "REVOKE READ ON d.t FROM PUBLIC"];
    for code in [Code::PermissionDenied, Code::NoPrivilege] {
        for sql in statements {
            assert_eq!(db.try_sql(&user, sql).await.unwrap_err().code(), code, "{sql}");
        }
        db.sql("GRANT ALL ON d.* TO u").await;
    }
    assert_eq!(listed(&db, &user).await, [users]);
}

#[tokio::test]
async fn a_table_keeps_its_grants_when_it_gets_a_hidden_key() {
    let db = Fixture::new().await;
    db.load(&db.load_context(), "CREATE TABLE t (ts timestamptz, v float8)").await.unwrap();
    db.load(&db.load_context(), "GRANT SELECT ON TABLE public.t TO u").await.unwrap();
    let colliding = "INSERT INTO t VALUES ('2024-01-01', 1), ('2024-01-01', 2)";
    assert!(db.load(&db.load_context(), colliding).await.unwrap().contains("now has a hidden key"));
    let metadata = db.engine.cache.metadata();
    let Some(Found::Table(found)) = db.engine.find("d", "t").await.unwrap() else { panic!("no table") };
    assert_eq!(
        Vec::from_iter(metadata.table_grants().map(|grant| grant.covers_normal_table(&found.table))),
        [true]
    );
}
