use model::Code;
use model::document::{DocumentDraft, DocumentKind};

use super::{Fixture, PASSWORD, log_in};

#[tokio::test]
async fn statements_and_calls_share_the_dashboards() {
    let db = Fixture::new().await;
    let (engine, kind) = (&db.engine, DocumentKind::Dashboard);
    let user = log_in(engine, "u", PASSWORD).await;
    let draft = |name: &str, body: &str| DocumentDraft { kind, name: name.into(), body: body.into() };

    db.sql("CREATE DASHBOARD 'Plant' AS '{}'").await;
    let own = engine.create_document(&user, draft("home", "{}")).await.unwrap();
    let listed = engine.documents(&user, kind).await.unwrap();
    let rights = listed.iter().map(|found| (found.name.as_str(), engine.may_change_document(&user, found)));
    assert_eq!(Vec::from_iter(rights), [("home", true), ("Plant", false)]);
    assert_eq!(db.column(&user, "SHOW DASHBOARDS", 2).await.unwrap(), ["root", "u"]);

    // A script replaces the dashboard while it is open in an editor.
    db.sql(r#"CREATE OR REPLACE DASHBOARD home AS '{"a":1}'"#).await;
    let stale = engine.save_document(&user, own.id, own.revision, draft("home", "{ }")).await;
    assert_eq!(stale.unwrap_err().code(), Code::DocumentChanged);
    let own = engine.document_by_id(&user, kind, own.id).await.unwrap();
    engine.save_document(&user, own.id, own.revision, draft("lab", &own.body)).await.unwrap();
    assert_eq!(db.column(&user, "SHOW CREATE DASHBOARD lab", 1).await.unwrap(), [r#"{"a":1}"#]);

    for (sql, code) in [
        ("CREATE DASHBOARD x AS '[]'", Code::DocumentInvalid),
        ("DROP DASHBOARD 'Plant'", Code::NoPrivilege),
        ("DROP DASHBOARD home", Code::DocumentNotExist),
    ] {
        assert_eq!(db.try_sql(&user, sql).await.unwrap_err().code(), code, "{sql}");
    }
    let as_query = engine.delete_document(&user, DocumentKind::Query, own.id).await;
    assert_eq!(as_query.unwrap_err().code(), Code::DocumentNotExist);
    engine.delete_document(&user, kind, own.id).await.unwrap();
    db.sql("DROP DASHBOARD IF EXISTS lab").await;
    db.sql("DROP DASHBOARD `Plant`").await;
    assert!(db.sql("SHOW DASHBOARDS").await.is_empty());
}
