//! The 99 acceptance cases of the dialect, in their order: later ones change the tables.

use client::{Code, TimeUnit};

use super::script::Session;
use crate::support::query;

#[tokio::test(flavor = "multi_thread")]
async fn all_acceptance_cases_pass() {
    let mut session = Session::start().await;
    session.run(include_str!("acceptance.txt")).await;

    // 95: a line creates its tables. The child's name has the MD5 of the measurement and its sorted tags.
    let written =
        session.connection.write_lines("st,t1=3,t0=a c1=3i,c2=\"ab\" 0", TimeUnit::Millisecond).await;
    assert_eq!(written.unwrap(), 1);
    session
        .run(
            "SELECT tbname = CONCAT('t_', MD5('st,t0=a,t1=3')), c1, c2, t0, t1 FROM st => true,3,'ab','a','3'
             SELECT col_type FROM information_schema.ins_columns WHERE table_name = 'st' AND col_name = 'c2' => 'VARCHAR(4)'
             SELECT DISTINCT tag_type LIKE 'NCHAR%' FROM information_schema.ins_tags WHERE stable_name = 'st' => true",
        )
        .await;

    // 96: a number field takes no text.
    let written = session.connection.write_lines("st,t1=3,t0=a c1=\"x\" 0", TimeUnit::Millisecond).await;
    assert_eq!(written.map_err(|error| error.code()).map_err(Code::number), Err(0x3002));

    // 97 and 98: names of result columns.
    for (sql, name) in [("SELECT SERVER_STATUS()", "server_status()"), ("SELECT Count(*) FROM a", "count(*)")]
    {
        assert_eq!(query(&session.connection, sql).await.columns()[0].name, name);
    }
}
