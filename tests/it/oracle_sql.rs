//! Replays every captured TDengine answer against one node and against three.
//!
//! `tests/oracle/differences.tsv` gives the id and the reason of each case that differs. A case that matches has to
//! leave the list, and a case enters it only by hand.

use std::collections::BTreeMap;

use client::{Connection, ConnectionSettings};
use futures::future::join_all;
use serde_json::Value as Json;

use crate::support::oracle::{check, items, sql_cases, text};
use crate::support::{Server, query};

const DIFFERENCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../oracle/differences.tsv");
/// All cases use the database `g`, so parallel setups need a server each. Setups mostly wait for fsync.
const SERVERS: usize = 4;

#[tokio::test(flavor = "multi_thread")]
async fn answers_match_the_captured_ones() {
    let cases = sql_cases();
    let groups = groups(&cases);
    let shards = (0..SERVERS).map(async |shard| {
        let server = Server::start();
        replay(&[server.address()], groups.iter().skip(shard).step_by(SERVERS).collect()).await
    });
    let differences = join_all(shards).await.into_iter().flatten().collect();
    assert_differences_are_listed(&Vec::from_iter(&cases), &differences);
}

/// `cluster::queries` compares a sample of the captured queries on three nodes in every run.
#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "extended suite: each setup creates a database, which is slow in a cluster"]
async fn extended_answers_match_the_captured_ones_on_three_nodes() {
    let cases = sql_cases();
    let groups = groups(&cases);
    let cluster = crate::support::Cluster::start().await;
    let differences = replay(&[1, 2, 3].map(|id| cluster.node(id).address()), Vec::from_iter(&groups)).await;
    assert_differences_are_listed(&Vec::from_iter(&cases), &differences.into_iter().collect());
}

/// Prints the share of `cases` that match, and fails unless exactly the listed ones differ.
fn assert_differences_are_listed(cases: &[&Json], differences: &BTreeMap<&str, String>) {
    let mut areas: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for case in cases {
        let (matching, all) = areas.entry(text(case, "area")).or_default();
        *matching += usize::from(!differences.contains_key(text(case, "id")));
        *all += 1;
    }
    for (area, (matching, all)) in areas {
        println!("{area:10} {matching:4} of {all}");
    }
    println!("{} of {} match", cases.len() - differences.len(), cases.len());

    let list = std::fs::read_to_string(DIFFERENCES).expect("the list of differences");
    let listed: BTreeMap<&str, &str> =
        list.lines().map(|line| line.split_once('\t').expect("an id, a tab and a reason")).collect();
    let unlisted: Vec<String> = differences
        .iter()
        .filter(|(id, _)| !listed.contains_key(**id))
        .map(|(id, difference)| format!("{id}\t{difference}"))
        .collect();
    let replayed = cases.iter().map(|case| text(case, "id"));
    let fixed: Vec<&str> =
        replayed.filter(|id| listed.contains_key(id) && !differences.contains_key(id)).collect();
    assert!(
        unlisted.is_empty() && fixed.is_empty(),
        "these differ and are not listed:\n{}\nthese match and have to leave the list: {fixed:?}",
        unlisted.join("\n")
    );
    let others = differences.keys().filter(|id| !listed[**id].contains("NULL instead of an invented"));
    assert!(others.count() * 50 <= cases.len(), "fewer than 98 % match, apart from casts that give NULL");
}

/// Groups the cases that can share one run of their setup: those that only read, or are refused.
fn groups(cases: &[Json]) -> Vec<Vec<&Json>> {
    let differences = std::fs::read_to_string(DIFFERENCES).expect("the list of differences");
    let mut groups: BTreeMap<_, Vec<&Json>> = BTreeMap::new();
    for case in cases {
        let id = text(case, "id");
        // A statement that only TDengine refuses changes the tables too.
        let may_be_accepted = case.get("error").is_some() && differences.contains(id);
        let writer = (case.get("affected").is_some() || may_be_accepted).then_some(id);
        groups.entry((text(case, "zone"), case["setup"].to_string(), writer)).or_default().push(case);
    }
    groups.into_values().collect()
}

/// Runs the groups, and returns the id and the difference of each case that differs. The nodes take turns, so in a
/// cluster most cases read rows that another node has written, from a vgroup that another node leads.
async fn replay<'a>(nodes: &[&str], groups: Vec<&Vec<&'a Json>>) -> Vec<(&'a str, String)> {
    let mut connections: BTreeMap<&str, Vec<Connection>> = BTreeMap::new();
    let mut differences = Vec::new();
    for (turn, group) in groups.into_iter().enumerate() {
        let zone = group[0]["zone"].as_str().unwrap_or("UTC");
        if !connections.contains_key(zone) {
            connections.insert(zone, join_all(nodes.iter().map(|node| connect(node, zone))).await);
        }
        let sessions = &connections[zone];
        let writer = &sessions[turn % nodes.len()];
        let setup = set_up(writer, group[0]).await;
        for session in sessions.iter().filter(|session| session.database() != writer.database()) {
            query(session, &format!("USE {}", writer.database())).await;
        }
        for (&case, connection) in group.iter().zip(sessions.iter().cycle().skip(turn + 1)) {
            let outcome = if setup.is_ok() { check(connection, case).await } else { setup.clone() };
            if let Err(difference) = outcome {
                differences.push((text(case, "id"), format!("{}: {difference}", text(case, "sql"))));
            }
        }
    }
    differences
}

async fn connect(host: &str, zone: &str) -> Connection {
    let mut options = ConnectionSettings::new(host);
    options.zone = zone.into();
    Connection::open(options).await.expect("the server answers")
}

async fn set_up(connection: &Connection, case: &Json) -> Result<(), String> {
    for statement in items(&case["setup"]) {
        let sql = statement.as_str().expect("a statement");
        let result = async { connection.sql(sql).await?.rows().await }.await;
        result.map_err(|error| format!("the setup fails at {sql}: {error}"))?;
    }
    Ok(())
}
