use std::time::Duration;

use futures::FutureExt as _;
use model::{Clock as _, Code, Origin, Result};

use super::{Fixture, PASSWORD, log_in};
use crate::auth::session_table::SessionTable;
use crate::{ClientInfo, Credentials, Session};

const MINUTE_NS: i64 = 60_000_000_000;

async fn authenticate(db: &Fixture, user: &str, password: &str) -> Result<Session> {
    db.engine.authenticate(Credentials::Password { user, password }, None).await
}

#[tokio::test]
async fn idle_time_starts_when_the_last_holder_leaves() {
    let db = Fixture::new().await;
    let token = db.engine.log_in("u", PASSWORD, Origin::Client, None).await.unwrap();
    let after = |minutes: i64| {
        db.engine.clock().advance_ns(minutes * MINUTE_NS);
        db.engine.session(&token)
    };
    after(40).unwrap();
    let held = after(40).unwrap();
    after(600).unwrap();
    db.engine.clock().advance_ns(600 * MINUTE_NS);
    // This login sweeps the table.
    log_in(&db.engine, "u", PASSWORD).await;
    drop(held);
    after(40).unwrap();
    for minutes in [61, 0] {
        assert_eq!(after(minutes).unwrap_err().code(), Code::AuthFailure);
    }
}

#[tokio::test]
async fn logout_ends_only_that_session() {
    let db = Fixture::new().await;
    let (first, second) = (log_in(&db.engine, "u", PASSWORD).await, log_in(&db.engine, "u", PASSWORD).await);
    futures::join!(first.closed(), async { first.log_out() });
    assert_eq!(db.try_sql(&first, "SELECT 1").await.unwrap_err().code(), Code::AuthFailure);
    assert_eq!(db.try_sql(&second, "SELECT 1").await.unwrap(), ["1"]);
}

#[tokio::test]
async fn a_change_ends_sessions_and_cached_passwords_and_undoing_it_revives_no_session() {
    let db = Fixture::new().await;
    for (change, code, undo) in [
        ("ALTER USER u PASS 'Another_123'", Code::AuthFailure, "ALTER USER u PASS 'Secret_123'"),
        ("ALTER USER u ENABLE 0", Code::UserDisabled, "ALTER USER u ENABLE 1"),
        ("DROP USER u", Code::AuthFailure, "CREATE USER u PASS 'Secret_123'"),
    ] {
        let session = authenticate(&db, "u", PASSWORD).await.unwrap();
        db.sql("GRANT READ ON d.* TO u").await;
        db.sql("ALTER USER u ENABLE 1").await;
        assert!(session.closed().now_or_never().is_none());
        futures::join!(session.closed(), db.sql(change));
        assert_eq!(authenticate(&db, "u", PASSWORD).await.unwrap_err().code(), code);
        db.sql(undo).await;
        assert!(session.check_open().is_err(), "{undo}");
    }
    authenticate(&db, "u", PASSWORD).await.unwrap();
}

#[tokio::test]
async fn a_login_in_progress_does_not_survive_a_password_change() {
    let db = Fixture::new().await;
    let mut login = Box::pin(futures::future::maybe_done(authenticate(&db, "u", PASSWORD)));
    // The first poll reads the old hash and starts to verify against it.
    login.as_mut().now_or_never();
    db.sql("ALTER USER u PASS 'Another_123'").await;
    login.as_mut().await;
    assert!(login.as_mut().take_output().unwrap().and_then(|session| session.check_open()).is_err());
    assert!(authenticate(&db, "u", PASSWORD).await.is_err());
}

#[tokio::test]
async fn a_user_at_the_limit_evicts_only_their_own_idle_sessions() {
    let db = Fixture::new().await;
    let (table, clock) = (SessionTable::new(Duration::ZERO, 4), db.engine.clock());
    let insert = async |token: i32, user: &str, password: &str| {
        clock.advance_ns(MINUTE_NS);
        table.insert(token.to_string(), authenticate(&db, user, password).await?, clock.now_ns())
    };
    let get = |token: i32| table.get(&token.to_string(), clock.now_ns()).ok();
    insert(0, "root", mnode::DEFAULT_PASSWORD).await.unwrap();
    insert(1, "u", PASSWORD).await.unwrap();
    let _held = get(1);
    for token in 2..20 {
        insert(token, "u", PASSWORD).await.unwrap();
    }
    let (left, _all_held): (Vec<_>, Vec<_>) = (0..20).filter_map(|token| Some((token, get(token)?))).unzip();
    assert_eq!(left, [0, 1, 17, 18, 19]);
    assert_eq!(insert(20, "u", PASSWORD).await.unwrap_err().code(), Code::Overloaded);
}

#[tokio::test]
async fn connections_and_queries_show_what_the_client_said() {
    let db = Fixture::new().await;
    let session = authenticate(&db, "u", PASSWORD).await.unwrap();
    let [app, ip, connector] = ["é".repeat(20), "10.0.0.8".to_owned(), "go-ws".to_owned()].map(Some);
    session.set_client(ClientInfo { app, ip, connector });
    let said =
        "SELECT concat_ws(' ', user_app, user_ip, connector_info) FROM performance_schema.perf_connections";
    assert_eq!(db.try_sql(&session, said).await.unwrap(), [format!("{} 10.0.0.8 go-ws", "é".repeat(11))]);
    let own = "SELECT user_ip FROM performance_schema.perf_queries";
    assert_eq!(db.try_sql(&session, own).await.unwrap(), ["10.0.0.8"]);
}
