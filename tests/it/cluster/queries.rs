//! Queries over vgroups that other nodes lead.

use std::collections::BTreeMap;
use std::ops::Range;

use client::{Code, Connection, ConnectionSettings};
use serde_json::Value as Json;

use super::{live_vgroups, rest};
use crate::support::{Cluster, Server, connect, number, oracle, pytest, query, wait_for};

/// Columns and rows, or the error code.
type Answer = Result<(Vec<String>, Vec<Vec<client::Value>>), Code>;

async fn answer(connection: &Connection, sql: &str) -> Answer {
    let rows = async { connection.sql(sql).await?.rows().await }.await.map_err(|error| error.code())?;
    let columns = rows.columns().iter().map(|column| format!("{column:?}")).collect();
    let rows = rows.batches().iter().flat_map(|batch| {
        (0..batch.num_rows()).map(|row| batch.columns().iter().map(|c| client::value_at(c, row)).collect())
    });
    Ok((columns, rows.collect()))
}

/// An answer in which neither the order of additions nor, unless `is_ordered`, that of rows shows.
fn normalized(answer: Answer, is_ordered: bool) -> Result<(Vec<String>, Vec<String>), Code> {
    let (columns, rows) = answer?;
    let cell = |value: &client::Value| match value {
        client::Value::Double(number) => format!("{number:.9e}"),
        other => format!("{other:?}"),
    };
    let mut rows = Vec::from_iter(rows.iter().map(|row| Vec::from_iter(row.iter().map(cell)).join(", ")));
    if !is_ordered {
        rows.sort();
    }
    Ok((columns, rows))
}

/// Every fourth query. The tests of `query` run all of them with remote plans, and the extended suite on three nodes.
#[tokio::test(flavor = "multi_thread")]
async fn captured_queries_give_the_same_answers_on_three_nodes_as_on_one() {
    let mut by_setup: BTreeMap<String, Vec<Json>> = BTreeMap::new();
    for case in oracle::sql_cases() {
        let sql = case["sql"].as_str().unwrap().trim_start_matches(['(', ' ']).to_ascii_lowercase();
        if sql.starts_with("select") && case.get("error").is_none() && case["area"] != "show" {
            by_setup.entry(format!("{}{}", case["zone"], case["setup"])).or_default().push(case);
        }
    }
    // The other setups serve single cases about writes and DDL.
    by_setup.retain(|_, cases| cases.len() > 2);

    let (single, cluster) = (Server::start(), Cluster::start().await);
    let (mut compared, mut scanning, mut distributed, mut differences) = (0, 0, 0, Vec::new());
    for cases in by_setup.values() {
        let zone = cases[0]["zone"].as_str().unwrap_or("UTC");
        let connect = async |host: String| {
            let mut options = ConnectionSettings::new(host);
            options.zone = zone.into();
            Connection::open(options).await.unwrap()
        };
        let (one, any) = (connect(single.address().to_owned()).await, connect(cluster.endpoint(1)).await);
        for statement in cases[0]["setup"].as_array().unwrap() {
            let statement = statement.as_str().unwrap();
            assert_eq!(answer(&any, statement).await, answer(&one, statement).await, "{statement}");
        }
        // Ask a node that does not lead the first vgroup, which is the only one in most setups.
        let leader = cluster.leader(live_vgroups(&any, "g").await[0]).await;
        let other = connect(cluster.endpoint(leader % 3 + 1)).await;
        query(&other, "USE g").await;
        for case in cases.iter().step_by(4) {
            let (sql, is_ordered) = (case["sql"].as_str().unwrap(), case["ordered"] != false);
            let (expected, found) = tokio::join!(answer(&one, sql), answer(&other, sql));
            let (expected, found) = (normalized(expected, is_ordered), normalized(found, is_ordered));
            compared += usize::from(expected.is_ok());
            if found != expected {
                differences.push(format!("{sql}\n  one node: {expected:?}\n  three: {found:?}"));
            }
        }
        for case in cases.iter().step_by(20) {
            let plan = answer(&other, &format!("EXPLAIN {}", case["sql"].as_str().unwrap())).await;
            let plan = format!("{plan:?}");
            scanning += usize::from(plan.contains("VnodeScan"));
            distributed += usize::from(plan.contains("[Stage 1]"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(compared > 250, "{compared} answers");
    assert!(distributed > scanning / 2, "{distributed} of {scanning} sampled plans have a stage");
}

const TABLES: i64 = 12;

/// Creates `d.m` and writes `rows` to each of its tables.
async fn create_meters(connection: &Connection, options: &str, rows: Range<i64>) {
    query(connection, &format!("CREATE DATABASE d KEEP 36500 {options}")).await;
    query(connection, "CREATE STABLE d.m (ts TIMESTAMP, v INT, s VARCHAR(8)) TAGS (g INT)").await;
    write_meters(connection, rows).await;
}

async fn write_meters(connection: &Connection, rows: Range<i64>) {
    for table in 0..TABLES {
        let row = |row| format!("({}, {}, 's{}')", 1_700_000_000_000 + row * 1000 + table, row % 97, row % 5);
        let values = Vec::from_iter(rows.clone().map(row)).join(" ");
        query(connection, &format!("INSERT INTO d.t{table} USING d.m TAGS ({}) VALUES {values}", table % 3))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_answers_from_files_caches_and_memtables() {
    let (single, cluster) = (Server::start(), Cluster::start().await);
    let one = connect(&single).await;
    for connection in [&one, &cluster.connect_to(1).await] {
        create_meters(connection, "VGROUPS 3 CACHEMODEL 'both'", 0..2000).await;
        query(connection, "FLUSH DATABASE d").await;
        write_meters(connection, 2000..2010).await;
    }
    for id in cluster.up() {
        let connection = cluster.connect_to(id).await;
        // Ten steps of 1 in each table. The first begins in a file, before the lower bound.
        let increase = "SELECT INCREASE(v) FROM d.m WHERE ts >= 1700001999500";
        let (_, rows) = answer(&connection, increase).await.unwrap();
        assert_eq!(rows, [[client::Value::Int(10 * TABLES)]], "dnode {id}");
        for sql in [
            "SELECT COUNT(*), SUM(v), MIN(v), FIRST(v) FROM d.m",
            "SELECT tbname, LAST(s), LAST_ROW(ts) FROM d.m PARTITION BY tbname ORDER BY tbname",
            "SELECT g, _wstart, AVG(v) FROM d.m WHERE v > 3 PARTITION BY g INTERVAL(10m) ORDER BY 1, 2",
            "SELECT g, _wstart, INCREASE(v, 96), RATE(v) FROM d.m WHERE ts >= 1700000500000 AND s <> 's4'
             PARTITION BY g INTERVAL(10m) ORDER BY 1, 2",
            "SELECT CONSUMPTION(v, 50), COUNT(COUNTER_EVENT(v, 50)) FROM d.m WHERE ts >= 1700000500000",
            "SELECT ts, tbname, s FROM d.m ORDER BY ts",
            "SELECT * FROM d.t5",
            "SELECT TAGS tbname, g FROM d.m WHERE g <> 1 ORDER BY tbname",
            "SELECT COUNT(*), SUM(a.v) FROM d.m a JOIN d.m b ON a.ts = b.ts AND a.g = b.g",
            "SELECT MAX(c) FROM (SELECT s, COUNT(*) c FROM d.m GROUP BY s)",
            "SELECT COUNT(*) FROM (SELECT DISTINCT RAND(1) FROM d.m)",
        ] {
            let expected = normalized(answer(&one, sql).await, true).expect(sql);
            assert!(normalized(answer(&connection, sql).await, true) == Ok(expected), "dnode {id}: {sql}");
        }
        // Block sums answer for the flushed rows, so the scans return only the others.
        let plan = rest(cluster.node(id), "EXPLAIN ANALYZE SELECT SUM(v) FROM d.m").unwrap();
        let (_, stage) = plan.split_once("TaskPerVgroup").expect(&plan);
        let (_, scan) = stage.split_once("VnodeScan").expect(&plan);
        assert!(stage.contains("SummedBlocks") && scan.contains("output_rows=120,"), "{plan}");
    }
}

/// Includes prepared statements with parameters.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "real clients: needs Python; run tests/clients/run"]
async fn flight_sql_works_on_a_node_of_a_cluster() {
    let cluster = Cluster::start().await;
    pytest(cluster.node(3), "test_flight_adbc.py");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_node_gives_a_retry_or_an_error_and_never_part_of_an_answer() {
    const ROWS: i64 = 4000;
    let mut cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    create_meters(&connection, "VGROUPS 1 REPLICA 3", 0..ROWS).await;
    let vgroup = live_vgroups(&connection, "d").await[0];
    for freeze in [true, false] {
        let leader = cluster.leader(vgroup).await;
        let coordinator = leader % 3 + 1;
        let connection = cluster.connect_to(coordinator).await;
        // 190 MB, which is more than the buffers between the leader and this client hold.
        let mut result = connection.sql("SELECT REPEAT(s, 2000) FROM d.m").await.unwrap();
        let mut rows = result.next_batch().await.unwrap().unwrap().num_rows();
        if freeze {
            cluster.pause(leader)
        } else {
            cluster.kill(leader)
        }

        // This query is sent to the lost leader first. HTTP shows that the server retries, and not the SDK.
        let count = rest(cluster.node(coordinator), "SELECT COUNT(*) FROM d.m").unwrap();
        assert!(count.contains(&format!("[[{}]]", ROWS * TABLES)), "{count}");

        let error = loop {
            match result.next_batch().await {
                Ok(batch) => {
                    rows += batch.unwrap_or_else(|| panic!("the result ends after {rows} rows")).num_rows()
                }
                Err(error) => break error,
            }
        };
        assert_eq!(error.code(), Code::DnodeOffline, "{error}");
        if freeze {
            cluster.resume(leader)
        } else {
            cluster.restart(leader)
        }
        cluster.await_healthy().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_count_every_row_once_during_splits() {
    let cluster = Cluster::start().await;
    let connection = cluster.connect_to(1).await;
    create_meters(&connection, "VGROUPS 2 REPLICA 3", 0..10).await;
    let readers = [cluster.connect_to(2).await, cluster.connect_to(3).await];
    let read = wait_for("both vgroups are split", || async {
        for reader in &readers {
            assert_eq!(number(reader, "SELECT COUNT(*) FROM d.m").await, 10 * TABLES);
            assert_eq!(number(reader, "SELECT COUNT(*) FROM d.t7").await, 10);
        }
        live_vgroups(&readers[0], "d").await.len() == 4
    });
    let split = async {
        for vgroup in live_vgroups(&connection, "d").await {
            query(&connection, &format!("SPLIT VGROUP {vgroup}")).await;
        }
    };
    tokio::join!(read, split);
    assert_eq!(number(&readers[1], "SELECT COUNT(*) FROM d.m").await, 10 * TABLES);
}
