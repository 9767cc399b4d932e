//! SHOW QUERIES and KILL QUERY.

use client::{Code, Connection, ConnectionSettings, Error, QueryResult};

use crate::support::{Server, connect, number, query, sql_refusal, wait_for};

const PASSWORD: &str = "Ann-passw0rd!";
/// 60 MB: more than the buffers between the server and a client hold, but three unread results are not evicted.
const LARGE: &str = "SELECT REPEAT(s, 500) FROM d.t";
/// Hashes 60 million pairs of rows before it has a result.
const SLOW: &str = "SELECT COUNT(*) FROM (SELECT b.s s FROM d.t a LEFT WINDOW JOIN d.t b WINDOW_OFFSET(-1s, 1s)) \
                    WHERE MD5(REPEAT(s, 10)) <> s";

async fn create_table(connection: &Connection) {
    query(connection, "CREATE DATABASE d VGROUPS 1 KEEP 36500").await;
    query(connection, "CREATE TABLE d.t (ts TIMESTAMP, s VARCHAR(8))").await;
    let rows: String = (0..30_000_i64).map(|row| format!("({},'abcd')", 1_700_000_000_000 + row)).collect();
    query(connection, &format!("INSERT INTO d.t VALUES {rows}")).await;
}

/// The `kill_id`, `user` and `sql` of each running query.
async fn running(connection: &Connection) -> Vec<[String; 3]> {
    let rows = query(connection, "SHOW QUERIES").await;
    rows.iter()
        .map(|row| ["kill_id", "user", "sql"].map(|name| row.by_name::<String>(name).unwrap()))
        .collect()
}

async fn await_none_running(connection: &Connection) {
    wait_for("no query runs", || async { running(connection).await.is_empty() }).await;
}

async fn outcome(connection: &Connection, sql: &str) -> Result<(), Error> {
    connection.sql(sql).await?.rows().await.map(drop)
}

async fn kill(connection: &Connection, id: &str) -> Result<(), Error> {
    outcome(connection, &format!("KILL QUERY '{id}'")).await
}

/// Starts a query whose result stays unread.
async fn start(connection: &Connection, sql: &str) -> QueryResult {
    connection.sql(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"))
}

fn assert_killed(error: &Error) {
    assert_eq!(error.code(), Code::Terminated, "{error}");
    assert!(error.message().contains("KILL QUERY"), "{error}");
}

async fn query_memory_bytes(connection: &Connection) -> u64 {
    let rows = query(connection, "SHOW VARIABLES LIKE 'memory_used_queries'").await;
    let value: String = rows.iter().next().expect("the variable").by_name("value").unwrap();
    value.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_an_unread_result_frees_its_memory() {
    let server = Server::start();
    let connection = connect(&server).await;
    create_table(&connection).await;
    let result = start(&connection, LARGE).await;
    let [[id, user, sql]] = <[_; 1]>::try_from(running(&connection).await).unwrap();
    assert_eq!((user.as_str(), sql.as_str()), ("root", LARGE));
    assert!(query_memory_bytes(&connection).await > 1 << 20);

    kill(&connection, &id).await.unwrap();
    await_none_running(&connection).await;
    wait_for("the memory is free", || async { query_memory_bytes(&connection).await < 1 << 16 }).await;
    assert_killed(&result.rows().await.map(drop).unwrap_err());
    assert_eq!(kill(&connection, &id).await.unwrap_err().code(), Code::InvalidParameters);
    assert_eq!(number(&connection, "SELECT COUNT(*) FROM d.t").await, 30_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_can_be_killed_before_its_first_row() {
    let server = Server::start();
    let connection = connect(&server).await;
    create_table(&connection).await;
    let insert =
        format!("INSERT INTO d.t SELECT 1600000000000, n FROM ({})", SLOW.replacen(" FROM", " n FROM", 1));
    for sql in [SLOW.to_owned(), format!("EXPLAIN ANALYZE {SLOW}"), insert] {
        let killer = async {
            wait_for("the query runs", || async { running(&connection).await.len() == 1 }).await;
            let listed = running(&connection).await;
            kill(&connection, &listed[0][0]).await.unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            answer = outcome(&connection, &sql) => assert_killed(&answer.unwrap_err()),
            () = killer => {}
        }
        await_none_running(&connection).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_super_users_see_and_kill_the_queries_of_others() {
    let server = Server::start();
    let root = connect(&server).await;
    create_table(&root).await;
    query(&root, &format!("CREATE USER ann PASS '{PASSWORD}'")).await;
    query(&root, "GRANT READ ON d.* TO ann").await;
    let mut options = ConnectionSettings::new(server.address());
    options.user = "ann".into();
    options.password = PASSWORD.into();
    let ann = Connection::open(options).await.unwrap();
    let (of_root, first, second) =
        (start(&root, LARGE).await, start(&ann, LARGE).await, start(&ann, LARGE).await);

    let all = running(&root).await;
    assert_eq!(Vec::from_iter(all.iter().map(|query| query[1].as_str())), ["root", "ann", "ann"]);
    assert_eq!(running(&ann).await, all[1..]);
    // The count includes this query itself.
    assert_eq!(number(&ann, "SELECT COUNT(*) FROM performance_schema.perf_queries").await, 3);

    assert_eq!(kill(&ann, &all[0][0]).await.unwrap_err().code(), Code::InvalidParameters);
    kill(&ann, &all[1][0]).await.unwrap();
    kill(&root, &all[2][0]).await.unwrap();
    for result in [first, second] {
        assert_killed(&result.rows().await.map(drop).unwrap_err());
    }
    assert_eq!(running(&root).await, all[..1]);
    // A query also ends when its client drops the result.
    drop(of_root);
    await_none_running(&root).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_text_is_truncated_and_shows_no_keys() {
    let server = Server::start();
    let connection = connect(&server).await;
    let shown = async |condition: &str| -> String {
        let sql = format!("SELECT `sql` FROM performance_schema.perf_queries WHERE {condition}");
        let rows = query(&connection, &sql).await;
        rows.iter().next().expect("the query itself").get(0).unwrap()
    };
    assert!(shown("`sql` <> 'plain'").await.ends_with("<> 'plain'"));
    for padding in ["", " "] {
        let long = shown(&format!("{padding}`sql` <> '{}'", "é".repeat(2000))).await;
        assert!((2047..=2048).contains(&long.len()), "{}", long.len());
    }
    let cipher = shown("aes_encrypt(kill_id, 'sixteen byte key') IS NOT NULL").await;
    assert!(cipher.ends_with("aes_encrypt(kill_id, ?) IS NOT NULL"), "{cipher}");
    let cut = shown(&format!("MD5('{}') IS NOT NULL", "secret".repeat(500))).await;
    assert!(cut.ends_with("MD5(?"), "{cut}");
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_ids_and_those_of_other_nodes_are_refused() {
    let server = Server::start();
    let connection = connect(&server).await;
    for id in ["", "x", "1:", "1:-1", "1:0", "1:2:3", "99999999999:1"] {
        assert_eq!(kill(&connection, id).await.unwrap_err().code(), Code::InvalidParameters, "{id}");
    }
    let error = kill(&connection, "2:7").await.unwrap_err();
    assert_eq!(error.code(), Code::InvalidOperation);
    assert!(error.help().contains("connect to dnode 2"), "{error}");
    assert_eq!(sql_refusal(&connection, "KILL QUERY 7").await, Some(Code::Syntax));
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_gives_four_columns_for_a_system_table() {
    let server = Server::start();
    let connection = connect(&server).await;
    let rows = query(&connection, "DESCRIBE performance_schema.perf_queries").await;
    let names = Vec::from_iter(rows.columns().iter().map(|column| column.name.as_str()));
    assert_eq!(names, ["field", "type", "length", "note"]);
    assert_eq!(rows.len(), 16);
}

/// The outer filter must not narrow the rows that a subquery reads.
#[tokio::test(flavor = "multi_thread")]
async fn a_subquery_reads_all_of_a_system_table() {
    let server = Server::start();
    server.sql("CREATE DATABASE d VGROUPS 1; CREATE TABLE d.a (ts TIMESTAMP, v INT); CREATE TABLE d.b (ts TIMESTAMP, v INT)");
    let sql = "SELECT (SELECT COUNT(*) FROM information_schema.ins_tables) FROM information_schema.ins_tables \
               WHERE db_name = 'd' AND table_name = 'a'";
    assert_eq!(number(&connect(&server).await, sql).await, 2);
}
