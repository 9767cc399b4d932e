//! Cached plans of standard SQL over real vnodes.

use std::assert_matches;

use model::{Code, Result, SqlDialect};

use super::{Fixture, PASSWORD, for_60_tables, log_in};
use crate::Session;

impl Fixture {
    /// The first column of a standard query, and whether its plan was cached.
    async fn cached(&self, session: &Session, sql: &str) -> Result<(String, bool)> {
        let hits = self.engine.queries.plan_cache_hits();
        let values = self.column_in(SqlDialect::Standard, session, sql, 0).await?;
        Ok((values.join(" "), self.engine.queries.plan_cache_hits() > hits))
    }
}

#[tokio::test]
async fn one_plan_reads_the_children_of_every_vgroup_in_time_order() {
    let f = Fixture::new().await;
    f.sql(&for_60_tables("INSERT INTO", "t# USING s TAGS (#) VALUES (4000, 4#) (2000, 2#) (0, 0) ")).await;
    f.sql("FLUSH DATABASE d").await;
    f.sql(&for_60_tables("INSERT INTO", "t# VALUES (3000, 3#) (1000, 1#) ")).await;
    for from in ["s WHERE tbname = 't#' AND", "s WHERE k = # AND", "t# WHERE"] {
        for table in 0..12 {
            let from = from.replace('#', &table.to_string());
            let sql = format!("SELECT v FROM {from} ts > '1970-01-01 00:00:00' ORDER BY ts");
            let expected = format!("1{table} 2{table} 3{table} 4{table}");
            assert_eq!(f.cached(&f.root, &sql).await.unwrap(), (expected, table > 0), "{sql}");
            let latest = f.cached(&f.root, &format!("{sql} DESC LIMIT 1")).await.unwrap();
            assert_eq!(latest, (format!("4{table}"), table > 0), "{sql}");
        }
    }
    let missing = f.cached(&f.root, "SELECT v FROM s WHERE tbname = 'none' ORDER BY ts").await.unwrap();
    assert_eq!(missing, (String::new(), true));
}

#[tokio::test]
async fn cached_plans_follow_rows_tags_schemas_and_privileges() {
    let f = Fixture::new().await;
    f.sql("INSERT INTO a USING s TAGS (1) VALUES (1000, 1)").await;
    let sql = "SELECT sum(v) FROM s WHERE k = 1";
    assert_eq!(f.cached(&f.root, sql).await.unwrap(), ("1".to_owned(), false));
    f.sql("INSERT INTO b USING s TAGS (1) VALUES (1000, 10)").await;
    assert_eq!(f.cached(&f.root, sql).await.unwrap(), ("11".to_owned(), true));
    f.sql("ALTER TABLE a SET TAG k = 2").await;
    assert_eq!(f.cached(&f.root, sql).await.unwrap(), ("10".to_owned(), true));

    // The column of the same name is a new one.
    f.sql("ALTER STABLE s ADD COLUMN w INT").await;
    f.sql("ALTER STABLE s DROP COLUMN v").await;
    f.sql("ALTER STABLE s ADD COLUMN v INT").await;
    f.sql("INSERT INTO b (ts, v) VALUES (2000, 5)").await;
    assert_eq!(f.cached(&f.root, sql).await.unwrap(), ("5".to_owned(), false));

    f.sql("GRANT READ ON d.* TO u").await;
    let user = log_in(&f.engine, "u", PASSWORD).await;
    f.cached(&user, sql).await.unwrap();
    assert_eq!(f.cached(&user, sql).await.unwrap(), ("5".to_owned(), true));
    f.sql("REVOKE READ ON d.* FROM u").await;
    for sql in [sql, "SELECT sum(v) FROM s WHERE tbname = 'b'"] {
        let code = f.cached(&user, sql).await.unwrap_err().code();
        assert_matches!(code, Code::PermissionDenied | Code::DatabaseNotExist);
    }
}
