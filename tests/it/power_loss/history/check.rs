//! Compares a server that has restarted after a power loss with what had been acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use tokio::time::sleep;

use super::clients::{Alarm, RETAINED_TOPIC, Sql, connect_mqtt, connect_valve};
use super::ledger::TableRows;
use super::table::new_numbers;
use super::{Acknowledged, Outcome, Table, ensure};
use crate::mqtt::{Client, Publish, Reply};
use crate::support::{PATIENCE, POLL_INTERVAL, Server};

/// What must hold after a power loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// Every database, table, column, topic, mapping and alert is there.
    Definitions,
    /// The table has every row, also those that a block without COMMIT has deleted.
    Rows(Table),
    /// No deleted row of the table is back, and no deletion is half done.
    Deletions(Table),
    /// No block has left a copy of its deleted rows.
    NoCopies,
    /// No committed offset has gone back.
    Offsets,
    /// The retained message is the last acknowledged one, or a later one.
    Retained,
    /// The persistent session is present, and gets every command.
    Commands,
    /// Each reading above the limit has one alarm, which stays acknowledged.
    Alarms,
}

/// The broken promises, each with what was found. This takes the commands from the session's queue.
pub async fn violations(server: &Server, acknowledged: &Acknowledged) -> BTreeMap<Promise, String> {
    let sql = Sql::open(server).await;
    let mut outcomes = vec![(Promise::Definitions, check_definitions(&sql, &acknowledged.definitions).await)];
    for (&table, rows) in &acknowledged.rows {
        match sql.values::<i64>(&format!("SELECT CAST(v AS BIGINT) FROM d.{}", table.name)).await {
            Ok(found) => outcomes.extend([
                (Promise::Rows(table), check_none_missing(&rows.stored, &found)),
                (Promise::Deletions(table), check_deletions(rows, &found)),
            ]),
            Err(error) => outcomes.push((Promise::Rows(table), Err(error))),
        }
    }
    if acknowledged.may_have_copies {
        outcomes.push((Promise::NoCopies, check_no_copies(&sql).await));
    }
    if !acknowledged.offsets.is_empty() {
        outcomes.push((Promise::Offsets, check_offsets(&sql, &acknowledged.offsets).await));
    }
    if let Some(number) = acknowledged.retained {
        outcomes.push((Promise::Retained, check_retained(server, number)));
    }
    if let Some(commands) = &acknowledged.commands {
        outcomes.push((Promise::Commands, check_commands(server, commands)));
    }
    if !acknowledged.alarms.is_empty() {
        outcomes.push((Promise::Alarms, check_alarms(&sql, &acknowledged.alarms).await));
    }
    outcomes.into_iter().filter_map(|(promise, outcome)| Some((promise, outcome.err()?))).collect()
}

async fn check_definitions(sql: &Sql, definitions: &BTreeMap<&'static str, BTreeSet<String>>) -> Outcome {
    for (listing, names) in definitions {
        let listed = sql.values::<String>(listing).await?;
        let missing = Vec::from_iter(names.difference(&listed));
        ensure(missing.is_empty(), || format!("{listing} lacks {missing:?}"))?;
    }
    Ok(())
}

fn check_none_missing(expected: &BTreeSet<i64>, found: &BTreeSet<i64>) -> Outcome {
    let lost = Vec::from_iter(expected.difference(found));
    ensure(lost.is_empty(), || format!("lost {} of {}: {lost:?}", lost.len(), expected.len()))
}

fn check_deletions(rows: &TableRows, found: &BTreeSet<i64>) -> Outcome {
    let returned = Vec::from_iter(rows.deleted.intersection(found));
    ensure(returned.is_empty(), || format!("deleted rows are back: {returned:?}"))?;
    for numbers in &rows.undecided {
        let left = Vec::from_iter(found.range(numbers.clone()));
        let is_whole_or_undone = left.is_empty() || left.len() == numbers.clone().count();
        ensure(is_whole_or_undone, || format!("the deletion of {numbers:?} has left {left:?}"))?;
    }
    Ok(())
}

async fn check_no_copies(sql: &Sql) -> Outcome {
    let copies = sql.saved_copies().await?;
    ensure(copies.is_empty(), || format!("copies are left: {copies:?}"))
}

async fn check_offsets(sql: &Sql, offsets: &BTreeMap<(String, i64), i64>) -> Outcome {
    let mut stored = BTreeMap::<(String, i64), i64>::new();
    for row in sql.run("SHOW SUBSCRIPTIONS").await?.iter() {
        let committed: Option<String> = row.by_name("committed").unwrap();
        if let Some(offset) = committed.as_deref().and_then(|text| text.strip_prefix("wal:")) {
            let key = (row.by_name("consumer_group").unwrap(), row.by_name("vgroup_id").unwrap());
            stored.insert(key, offset.parse().unwrap());
        }
    }
    let is_kept = offsets.iter().all(|(key, offset)| stored.get(key) >= Some(offset));
    ensure(is_kept, || format!("committed {offsets:?}, but found {stored:?}"))
}

fn check_retained(server: &Server, number: i64) -> Outcome {
    let found = receive_waiting(connect_mqtt(server, "", false)?, RETAINED_TOPIC)?;
    ensure(found.last() >= Some(&number), || format!("retained {number}, but found {found:?}"))
}

fn check_commands(server: &Server, commands: &BTreeSet<i64>) -> Outcome {
    let valve = connect_valve(server)?;
    ensure(valve.is_session_present, || "the session is gone".to_owned())?;
    // Not the commands' own topic, because subscribing to that again would repair a lost subscription.
    check_none_missing(commands, &receive_waiting(valve, "end/valve")?)
}

/// Subscribes to `topic`, and returns the numbers that arrive before a new message on it. Then disconnects.
fn receive_waiting(mut client: Client, topic: &str) -> Outcome<BTreeSet<i64>> {
    // Unique, because a session may get the one of an earlier check again.
    let end = format!("end {}", new_numbers(1).start);
    let mut numbers = BTreeSet::new();
    client.send_subscribe(topic, 1, Vec::new());
    loop {
        match client.next() {
            Reply::Suback(codes) if codes == [1] => {
                client.send_publish(&Publish::new(topic, &end));
            }
            Reply::Puback { .. } => {}
            Reply::Publish(message) => {
                client.acknowledge(&message);
                if message.text() == end {
                    client.disconnect();
                    return Ok(numbers);
                }
                numbers.extend(message.text().parse::<i64>().ok());
            }
            other => return Err(format!("after subscribing to {topic}: {other:?}")),
        }
    }
}

/// An alarm that nobody has acknowledged may be raised only now, from its reading.
async fn check_alarms(sql: &Sql, expected: &BTreeMap<String, Option<String>>) -> Outcome {
    let started = Instant::now();
    loop {
        let (alarms, mut unraised) = (sql.alarms().await?, Vec::new());
        for (boiler, acknowledged_id) in expected {
            let found: Vec<&Alarm> = alarms.iter().filter(|alarm| alarm.originator == *boiler).collect();
            match (found.as_slice(), acknowledged_id) {
                ([], None) => unraised.push(boiler),
                ([_], None) => {}
                ([alarm], Some(id)) if alarm.id == *id && alarm.status == "ACTIVE_ACK" => {}
                _ => return Err(format!("{boiler} has {found:?} after the ACK of {acknowledged_id:?}")),
            }
        }
        if unraised.is_empty() {
            return Ok(());
        }
        ensure(started.elapsed() < PATIENCE, || format!("no alarm for {unraised:?}"))?;
        sleep(POLL_INTERVAL).await;
    }
}
