use model::Code;

use super::{Fixture, PASSWORD, log_in};

const DAY_NS: i64 = 86_400_000_000_000;

#[tokio::test]
async fn revoking_a_token_ends_its_sessions_for_good() {
    let db = Fixture::new().await;
    let mut secret = db.sql("CREATE TOKEN k FROM USER u").await.remove(0);
    for (revoke, restore) in [
        ("ALTER TOKEN k ENABLE 0", "ALTER TOKEN k ENABLE 1"),
        ("ALTER USER u ENABLE 0", "ALTER USER u ENABLE 1"),
        ("DROP TOKEN k", "CREATE TOKEN k FROM USER u"),
        ("DROP USER u", "CREATE USER u PASS 'Secret_123'"),
    ] {
        let (direct, logged_in) =
            (db.engine.session(&secret).unwrap(), log_in(&db.engine, "", &secret).await);
        db.sql("ALTER USER u PASS 'Another_123'").await;
        db.sql("ALTER TOKEN k PROVIDER 'p' TTL 9").await;
        assert!(direct.check_open().is_ok() && &*logged_in.user == "u");
        futures::join!(direct.closed(), logged_in.closed(), db.sql(revoke));
        assert!(db.engine.session(&secret).is_err(), "{revoke}");
        secret = db.sql(restore).await.pop().unwrap_or(secret);
        assert!(direct.check_open().is_err() && logged_in.check_open().is_err(), "{restore}");
    }
    assert!(db.engine.session(&secret).is_err() && db.sql("SHOW TOKENS").await.is_empty());
}

#[tokio::test]
async fn expiry_ends_a_held_session() {
    let db = Fixture::new().await;
    let secret = db.sql("CREATE TOKEN k FROM USER u TTL 2").await.remove(0);
    db.engine.clock().advance_ns(DAY_NS);
    let session = db.engine.session(&secret).unwrap();
    futures::join!(session.closed(), async { db.engine.clock().advance_ns(DAY_NS) });
    assert!(db.engine.session(&secret).unwrap_err().message().contains("expired"));
    db.sql("ALTER TOKEN k TTL 0").await;
    assert!(db.engine.session(&secret).is_ok() && session.check_open().is_err());
}

#[tokio::test]
async fn users_manage_their_own_tokens_after_a_password_login() {
    let db = Fixture::new().await;
    db.sql("CREATE TOKEN other FROM USER root").await;
    let user = log_in(&db.engine, "u", PASSWORD).await;
    let secret = db.try_sql(&user, "CREATE TOKEN own FROM USER u").await.unwrap().remove(0);
    db.try_sql(&user, "DROP TOKEN IF EXISTS other").await.unwrap();
    assert_eq!(db.try_sql(&user, "SHOW TOKENS").await.unwrap(), ["own"]);
    assert_eq!(db.sql("SHOW TOKENS").await, ["other", "own"]);
    let holder = db.engine.session(&secret).unwrap();
    for sql in ["CREATE TOKEN more FROM USER u", "ALTER TOKEN own TTL 0", "ALTER USER u PASS 'Another_123'"] {
        assert_eq!(db.try_sql(&holder, sql).await.unwrap_err().code(), Code::NoPrivilege, "{sql}");
    }
}

#[tokio::test]
async fn invalid_statements_change_nothing() {
    let db = Fixture::new().await;
    let secret = db.sql("CREATE TOKEN token FROM USER u").await.remove(0);
    assert!(db.sql("CREATE TOKEN IF NOT EXISTS token FROM USER u ENABLE 0").await.is_empty());
    for (sql, code) in [
        ("CREATE TOKEN token FROM USER u", Code::TokenExists),
        ("CREATE TOKEN k FROM USER nobody", Code::UserNotExist),
        ("CREATE TOKEN k FROM USER u TTL 99999999999999999999", Code::OutOfRange),
        ("CREATE TOKEN k FROM USER u TTL 1h", Code::Syntax),
        ("CREATE TOKEN k FROM USER u TTL 1 TTL 2", Code::Syntax),
        (&format!("CREATE TOKEN {} FROM USER u", "k".repeat(32)), Code::InvalidIdentifier),
        (&format!("ALTER TOKEN token ENABLE 0 PROVIDER '{}'", "p".repeat(64)), Code::OutOfRange),
        ("ALTER TOKEN token ENABLE 2", Code::Syntax),
        ("ALTER TOKEN token", Code::IncompleteSql),
        ("DROP TOKEN k", Code::TokenNotExist),
        ("ALTER USER root ENABLE 0", Code::InvalidOperation),
    ] {
        assert_eq!(db.try_sql(&db.root, sql).await.unwrap_err().code(), code, "{sql}");
    }
    assert!(db.engine.session(&secret).is_ok());
    assert_eq!(
        db.sql("SELECT name tokens, provider, extra_info FROM information_schema.ins_tokens").await,
        ["token"]
    );
}
