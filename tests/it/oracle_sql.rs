//! Replays every captured TDengine answer against a server.
//!
//! `tests/oracle/differences.tsv` gives the id and the reason of each case that differs. A case that matches has to
//! leave the list, and a case enters it only by hand.

use std::collections::BTreeMap;

use client::{ConnectOptions, Connection};
use futures::future::join_all;
use serde_json::Value as Json;

use crate::support::Server;
use crate::support::oracle::{check, items, sql_cases, text};

const DIFFERENCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/oracle/differences.tsv");
/// All cases use the database `g`, so parallel setups need a server each. Setups mostly wait for fsync.
const SERVERS: usize = 4;

#[tokio::test(flavor = "multi_thread")]
async fn answers_match_the_captured_ones() {
    let cases = sql_cases();
    let groups = groups(&cases);
    let shards = (0..SERVERS).map(|shard| replay(groups.iter().skip(shard).step_by(SERVERS).collect()));
    let differences: BTreeMap<&str, String> = join_all(shards).await.into_iter().flatten().collect();

    let mut areas: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for case in &cases {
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
    let fixed: Vec<&&str> = listed.keys().filter(|id| !differences.contains_key(**id)).collect();
    assert!(
        unlisted.is_empty() && fixed.is_empty(),
        "these differ and are not listed:\n{}\nthese match and have to leave the list: {fixed:?}",
        unlisted.join("\n")
    );
    assert!(differences.len() * 50 <= cases.len(), "fewer than 98 % match");
}

/// Groups the cases that can share one run of their setup: those that only read, or are refused.
fn groups(cases: &[Json]) -> Vec<Vec<&Json>> {
    let mut groups: BTreeMap<_, Vec<&Json>> = BTreeMap::new();
    for case in cases {
        let writer = case.get("affected").map(|_| text(case, "id"));
        groups.entry((text(case, "zone"), case["setup"].to_string(), writer)).or_default().push(case);
    }
    groups.into_values().collect()
}

/// Runs the groups on a new server, and returns the id and the difference of each case that differs.
async fn replay<'a>(groups: Vec<&Vec<&'a Json>>) -> Vec<(&'a str, String)> {
    let server = Server::start();
    let mut connections: BTreeMap<&str, Connection> = BTreeMap::new();
    let mut differences = Vec::new();
    for group in groups {
        let zone = group[0]["zone"].as_str().unwrap_or("UTC");
        if !connections.contains_key(zone) {
            let (host, name) = (server.address().to_owned(), zone.to_owned());
            let options = ConnectOptions { host, zone: name, ..ConnectOptions::default() };
            connections.insert(zone, Connection::connect(options).await.expect("the server answers"));
        }
        let connection = &connections[zone];
        let setup = set_up(connection, group[0]).await;
        for &case in group {
            let outcome = if setup.is_ok() { check(connection, case).await } else { setup.clone() };
            if let Err(difference) = outcome {
                differences.push((text(case, "id"), format!("{}: {difference}", text(case, "sql"))));
            }
        }
    }
    differences
}

async fn set_up(connection: &Connection, case: &Json) -> Result<(), String> {
    for statement in items(&case["setup"]) {
        let sql = statement.as_str().expect("a statement");
        let result = async { connection.sql(sql).await?.rows().await }.await;
        result.map_err(|error| format!("the setup fails at {sql}: {error}"))?;
    }
    Ok(())
}
