//! The row of figures and the charts.

use maud::{Html, html};
use model::Zone;
use routing::DnodeLoad;

use super::facts::{Facts, counted, is_online};
use super::ingest::Ingest;
use crate::history::{LoadSample, Usage, WINDOW_MS};
use crate::internal;
use crate::ui::chart::{Chart, Series, Unit};
use crate::ui::{self, Section, format};

const FIRST_ROW: &str = "tidemark sql -s \"CREATE DATABASE power;
  CREATE TABLE power.d1 (ts TIMESTAMP, voltage INT);
  INSERT INTO power.d1 VALUES (now, 230)\"";
/// The shortest time axis.
const AXIS_MIN_MS: i64 = 30_000;

pub(super) fn stats(facts: &Facts, ingest: &Ingest) -> Html {
    let loads = Vec::from_iter(facts.cluster.nodes.iter().filter_map(|node| node.load.as_ref()));
    html! {
        div.stats {
            (rate_stat(facts, ingest))
            @if facts.is_super { (disk_stat(facts, &loads)) (memory_stat(facts, &loads)) } @else { (size_stat(facts)) }
            (node_stat(facts))
            (vgroup_stat(facts))
        }
    }
}

fn rate_stat(facts: &Facts, ingest: &Ingest) -> Html {
    let Some(rate) = ingest.rate else { return ui::stat("Ingest rate", "–", "Measuring") };
    let state = match ingest.last_rows_ms {
        _ if rate > 0.0 => "Mean of the last 10 s".to_owned(),
        Some(time_ms) => format!("Last rows {} ago", format::duration(facts.now_ms.abs_diff(time_ms))),
        None => "No rows are arriving".to_owned(),
    };
    let missing = Vec::from_iter(ingest.missing.iter().map(ToString::to_string)).join(", ");
    let detail = html! { (state) @if !missing.is_empty() { br; "Without dnode " (missing) } };
    ui::stat("Ingest rate", html! { (rate_text(rate)) " " small { "rows/s" } }, detail)
}

/// A rate above zero never reads as zero.
fn rate_text(rate: f64) -> String {
    if rate > 0.0 && rate < 10.0 {
        return format!("{:.1}", rate.max(0.1));
    }
    format::count(format!("{rate:.0}").parse().unwrap_or(0))
}

fn disk_stat(facts: &Facts, loads: &[&DnodeLoad]) -> Html {
    let data = loads.iter().map(|load| Usage::of(load).data_bytes).sum::<u64>();
    let wal = loads.iter().map(|load| Usage::of(load).wal_bytes).sum::<u64>();
    // Nodes can share a file system, so a sum could be wrong.
    let free = loads.iter().filter_map(|load| load.disk).map(|disk| disk.free_bytes).min();
    let detail = html! {
        (format::bytes(data)) " data, " (format::bytes(wal)) " WAL"
        @if let Some(free) = free { br; (format::bytes(free)) " free" @if loads.len() > 1 { " on the fullest node" } }
        (coverage(loads.len(), facts.cluster.nodes.len(), "node"))
    };
    ui::stat("Disk", bytes_if_any(loads.len(), data.saturating_add(wal)), detail)
}

fn memory_stat(facts: &Facts, loads: &[&DnodeLoad]) -> Html {
    let used = loads.iter().map(|load| Usage::of(load).memory_bytes).sum();
    let resident = loads.iter().map(|load| Usage::of(load).process_bytes).sum();
    let budgets = loads.iter().flat_map(|load| [load.memory.storage_bytes_max, load.memory.query_bytes_max]);
    let detail = html! {
        "Buffers, caches and queries use " (format::bytes(used)) " of "
        (format::bytes(budgets.fold(0, u64::saturating_add)))
        (coverage(loads.len(), facts.cluster.nodes.len(), "node"))
    };
    ui::stat("Memory", bytes_if_any(loads.len(), resident), detail)
}

/// The size of one replica of the user's databases.
fn size_stat(facts: &Facts) -> Html {
    let vgroups = &facts.cluster.vgroups;
    let counts = Vec::from_iter(vgroups.iter().filter_map(|vgroup| vgroup.counts));
    let data = counts.iter().map(|counts| counts.file_bytes).sum::<u64>();
    let wal = counts.iter().map(|counts| counts.wal_bytes).sum::<u64>();
    let remote = counts.iter().map(|counts| counts.remote_bytes).sum::<u64>();
    let detail = html! {
        (format::bytes(data)) " data, " (format::bytes(wal)) " WAL"
        @if remote > 0 { br; (format::bytes(remote)) " more in the cold store" }
        (coverage(counts.len(), vgroups.len(), "vgroup"))
    };
    ui::stat("Size of your databases", bytes_if_any(counts.len(), data.saturating_add(wal)), detail)
}

fn node_stat(facts: &Facts) -> Html {
    let nodes = &facts.cluster.nodes;
    let online = nodes.iter().filter(|node| node.started_ns.is_some()).count();
    let detail = match facts.cluster.mnode_leader {
        _ if nodes.len() == 1 => "Single node".to_owned(),
        Some(leader) => format!("Dnode {leader} leads the mnode"),
        None => "The mnode has no leader".to_owned(),
    };
    ui::stat("Nodes online", share(online, nodes.len()), detail)
}

fn vgroup_stat(facts: &Facts) -> Html {
    let vgroups = &facts.cluster.vgroups;
    let online = vgroups.iter().filter(|vgroup| is_online(vgroup)).count();
    let live = vgroups.iter().filter(|vgroup| !vgroup.is_retired && !internal::is_database(&vgroup.database));
    let databases = facts.cluster.databases.iter().filter(|(_, name)| !internal::is_database(name)).count();
    let tables = live.filter_map(|vgroup| vgroup.counts).map(|counts| counts.tables as u64).sum();
    let detail = html! {
        (counted(databases as u64, "database")) ", "
        @if online < vgroups.len() { "at least " }
        (counted(tables, "table"))
    };
    ui::stat("Vgroups online", share(online, vgroups.len()), detail)
}

fn share(part: usize, all: usize) -> Html {
    html! { (format::count(part as u64)) " " small { "of " (format::count(all as u64)) } }
}

fn bytes_if_any(sources: usize, bytes: u64) -> String {
    if sources == 0 { "–".to_owned() } else { format::bytes(bytes) }
}

fn coverage(known: usize, all: usize, noun: &str) -> Html {
    html! { @if known < all { br; "From " (known) " of " (counted(all as u64, noun)) } }
}

pub(super) fn ingest_card(facts: &Facts, ingest: &Ingest, zone: Zone) -> Html {
    let mut own = facts.cluster.vgroups.iter().filter(|vgroup| !internal::is_database(&vgroup.database));
    let is_empty = own.all(|vgroup| vgroup.counts.is_some_and(|counts| counts.tables == 0));
    html! {
        section #ingest .card aria-label="Ingest rate" {
            h2 { "Ingest rate" }
            @if !facts.is_super && facts.cluster.databases.is_empty() {
                (ui::empty("No databases for this user", "Ask root to grant READ or WRITE on a database."))
            } @else if is_empty && ingest.last_rows_ms.is_none() {
                (ui::empty("No data yet", html! {
                    "Write the first row on the " a href=(Section::Query.path()) { "Query page" } " or in a shell:"
                    pre { (FIRST_ROW) }
                }))
            } @else {
                (chart("Rows written per second", &ingest.series, Unit::PerSecond, facts, zone))
            }
        }
    }
}

pub(super) fn resource_cards(facts: &Facts, samples: &[(i64, LoadSample)], zone: Zone) -> Html {
    let line = |name: String, node, bytes: fn(&Usage) -> u64| {
        let value = |sample: &LoadSample| sample.nodes.get(&node).map_or(f64::NAN, |at| bytes(at) as f64);
        Series { name, points: samples.iter().map(|(time, sample)| (*time, value(sample))).collect() }
    };
    let by_node = |bytes: fn(&Usage) -> u64| {
        Vec::from_iter(
            facts.cluster.nodes.iter().map(|node| line(format!("dnode {}", node.id), node.id, bytes)),
        )
    };
    let disk = match facts.cluster.nodes.as_slice() {
        [only] => vec![
            line("Data".to_owned(), only.id, |usage| usage.data_bytes),
            line("WAL".to_owned(), only.id, |usage| usage.wal_bytes),
        ],
        _ => by_node(|usage| usage.data_bytes.saturating_add(usage.wal_bytes)),
    };
    let memory = match facts.cluster.nodes.as_slice() {
        [only] => vec![
            line("Process".to_owned(), only.id, |usage| usage.process_bytes),
            line("Buffers, caches and queries".to_owned(), only.id, |usage| usage.memory_bytes),
        ],
        _ => by_node(|usage| usage.process_bytes),
    };
    html! {
        div.columns {
            section #disk .card aria-label="Disk" {
                h2 { "Disk used by data and WAL" }
                (chart("Disk use", &disk, Unit::Bytes, facts, zone))
            }
            section #memory .card aria-label="Memory" {
                h2 { "Memory used" }
                (chart("Memory use", &memory, Unit::Bytes, facts, zone))
            }
        }
    }
}

fn chart(label: &str, series: &[Series], unit: Unit, facts: &Facts, zone: Zone) -> Html {
    let now_ms = facts.now_ms;
    let first_ms = series.first().and_then(|series| series.points.first()).map_or(now_ms, |(time, _)| *time);
    let range = Some((first_ms.clamp(now_ms - WINDOW_MS, now_ms - AXIS_MIN_MS), now_ms));
    html! { (Chart { unit, range, ..Chart::new(label, series, zone) }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_rate_is_not_rounded_to_zero() {
        assert_eq!([0.0, 0.01, 2.54, 1_234.6].map(rate_text), ["0", "0.1", "2.5", "1,235"]);
    }
}
