//! The tables of nodes and vgroups.

use engine::{NodeOverview, VgroupOverview};
use gateway_http::Params;
use maud::{Html, html};
use model::cold::ColdSort as _;

use super::facts::{Facts, counted, is_online};
use super::problems::{REPLICA_LAG_MAX, disk_tone, memory_tone};
use crate::history::Usage;
use crate::internal;
use crate::ui::{self, Pager, Section, Tone, format};

/// The vgroups after these are folded away.
const VGROUPS_SHOWN: usize = 8;

pub(super) fn nodes_card(facts: &Facts) -> Html {
    let mut headings = vec!["Dnode", "Address", "State", "#Uptime", "#Leads", "#Replicas"];
    if facts.is_super {
        headings.extend(["#Data", "#WAL", "#File system", "#Memory", "#Memory budget"]);
    }
    let rows = html! { @for node in &facts.cluster.nodes { (node_row(node, facts)) } };
    html! { section #nodes .card { h2 { "Nodes" } (ui::table("Nodes", &headings, rows)) } }
}

fn node_row(node: &NodeOverview, facts: &Facts) -> Html {
    let vgroups = &facts.cluster.vgroups;
    let led = vgroups.iter().filter(|vgroup| vgroup.leader == Some(node.id)).count();
    let replicas =
        vgroups.iter().flat_map(|vgroup| &vgroup.replicas).filter(|at| at.dnode == node.id).count();
    let (tone, state) = match node.started_ns {
        None => (Tone::Bad, "Offline"),
        Some(_) if node.is_leaving => (Tone::Neutral, "Dropping"),
        Some(_) => (Tone::Good, "Ready"),
    };
    let uptime_ms = node.started_ns.map(|ns| u64::try_from(facts.now_ms - ns / 1_000_000).unwrap_or(0));
    html! {
        tr data-key=(node.id) {
            td { span.phone-only { "Dnode " } (node.id) }
            td.nowrap { (node.endpoint) }
            td { (ui::badge(tone, state)) }
            td.number { (or_dash(uptime_ms, format::duration)) }
            td.number { (format::count(led as u64)) }
            td.number { (format::count(replicas as u64)) }
            @if facts.is_super { (resource_cells(node)) }
        }
    }
}

fn resource_cells(node: &NodeOverview) -> Html {
    let Some(load) = &node.load else { return html! { @for _ in 0..5 { td.number { "–" } } } };
    let usage = Usage::of(load);
    let budget = load.memory.storage_bytes_max.saturating_add(load.memory.query_bytes_max);
    html! {
        td.number { (format::bytes(usage.data_bytes)) }
        td.number { (format::bytes(usage.wal_bytes)) }
        td.number {
            @if let Some(disk) = load.disk {
                (format::bytes(disk.free_bytes)) " free" (out_of(disk.total_bytes))
                (bar("Disk used", disk.total_bytes.saturating_sub(disk.free_bytes), disk.total_bytes, disk_tone(disk)))
            } @else { "–" }
        }
        td.number { (or_dash(load.process_bytes, format::bytes)) }
        td.number {
            (format::bytes(usage.memory_bytes)) " used" (out_of(budget))
            (bar("Memory used", usage.memory_bytes, budget, memory_tone(load.memory)))
        }
    }
}

fn out_of(all: u64) -> Html {
    html! { span.muted { " of " (format::bytes(all)) } }
}

fn bar(label: &str, used: u64, all: u64, tone: Tone) -> Html {
    html! { progress.usage.(tone.class()) aria-label=(label) value=(used) max=(all) {} }
}

fn or_dash(value: Option<u64>, text: fn(u64) -> String) -> String {
    value.map_or_else(|| "–".to_owned(), text)
}

/// The filter stays outside the live region, so that a refresh does not disturb typing.
pub(super) fn vgroups_card(facts: &Facts, params: &Params) -> Html {
    let filter = params.get("database").unwrap_or_default().trim();
    let wanted = filter.to_lowercase();
    let all = &facts.cluster.vgroups;
    let mut vgroups = Vec::from_iter(all.iter().filter(|at| at.database.to_lowercase().contains(&wanted)));
    let severity = |vgroup: &VgroupOverview| state(vgroup).0.min(Tone::Neutral);
    vgroups.cold_sort_by_key(|vgroup| severity(vgroup));
    let is_folded = |vgroup: &&VgroupOverview| {
        wanted.is_empty() && internal::is_database(&vgroup.database) && severity(vgroup) == Tone::Neutral
    };
    let (folded, own): (Vec<&VgroupOverview>, Vec<&VgroupOverview>) =
        vgroups.into_iter().partition(is_folded);
    let (first, more) = own.split_at(own.len().min(VGROUPS_SHOWN));
    html! {
        section #vgroups .card {
            div.heading {
                h2 { "Vgroups" }
                form.actions method="get" action={ (Section::Overview.path()) "#vgroups" } role="search" {
                    input type="search" name="database" value=(filter) aria-label="Database" placeholder="Database";
                    button { "Filter" }
                }
            }
            div #vgroup-list data-live {
                @if own.is_empty() && wanted.is_empty() && facts.is_super {
                    (ui::empty("No vgroups", html! { code { "CREATE DATABASE" } " makes the first ones." }))
                } @else if own.is_empty() && wanted.is_empty() {
                    (ui::empty("No vgroups", "Those of a database appear once you have READ or WRITE on it."))
                } @else if own.is_empty() {
                    (ui::empty("No database matches", "Change or clear the filter."))
                } @else {
                    (vgroup_table("Vgroups", first, params))
                }
                @if !more.is_empty() {
                    @let summary = counted(more.len() as u64, "more vgroup");
                    (ui::fold("more-vgroups", summary, vgroup_table("More vgroups", more, params)))
                }
                @let listed = vgroup_table("Internal vgroups", &folded, params);
                (ui::internal_fold("internal-vgroups", folded.len(), "vgroup", listed))
            }
        }
    }
}

fn vgroup_table(label: &str, vgroups: &[&VgroupOverview], params: &Params) -> Html {
    let param = label.to_lowercase().replace(' ', "-");
    let pager = Pager::new(params, &param, vgroups.len());
    let headings = ["Vgroup", "Database", "State", "Leader", "Other replicas", "#Tables", "#Data", "#WAL"];
    html! {
        (ui::table(label, &headings, html! { @for vgroup in pager.select(vgroups) { (vgroup_row(vgroup)) } }))
        (pager.links())
    }
}

fn state(vgroup: &VgroupOverview) -> (Tone, &'static str) {
    let mut replicas = vgroup.replicas.iter();
    if !is_online(vgroup) {
        (Tone::Bad, "Offline")
    } else if vgroup.write_error.is_some() {
        (Tone::Bad, "Read-only")
    } else if replicas.clone().any(|replica| replica.status == "damaged") {
        (Tone::Bad, "Damaged")
    } else if replicas.any(|replica| replica.lag.is_none_or(|lag| lag > REPLICA_LAG_MAX)) {
        (Tone::Warning, "Degraded")
    } else if vgroup.is_retired {
        (Tone::Neutral, "Retired")
    } else {
        (Tone::Good, "Ready")
    }
}

fn vgroup_row(vgroup: &VgroupOverview) -> Html {
    let (tone, state) = state(vgroup);
    let others = vgroup.replicas.iter().filter(|replica| Some(replica.dnode) != vgroup.leader);
    let others = Vec::from_iter(others.map(|replica| match replica.lag {
        Some(lag) if lag > REPLICA_LAG_MAX => {
            format!("dnode {} ({} behind)", replica.dnode, counted(lag, "write"))
        }
        _ => format!("dnode {} ({})", replica.dnode, replica.status),
    }));
    let tables = vgroup.counts.filter(|_| !vgroup.is_retired).map(|counts| counts.tables as u64);
    let remote_bytes = vgroup.counts.map_or(0, |counts| counts.remote_bytes);
    html! {
        tr data-key=(vgroup.id) {
            td { span.phone-only { "Vgroup " } (vgroup.id) }
            td { (vgroup.database) }
            td { (ui::badge(tone, state)) }
            td.nowrap { @if let Some(leader) = vgroup.leader { "dnode " (leader) } @else { "–" } }
            td { @if others.is_empty() { "–" } @else { (others.join(", ")) } }
            td.number { (or_dash(tables, format::count)) }
            td.number {
                (or_dash(vgroup.counts.map(|counts| counts.file_bytes), format::bytes))
                @if remote_bytes > 0 { span.muted { " + " (format::bytes(remote_bytes)) " remote" } }
            }
            td.number { (or_dash(vgroup.counts.map(|counts| counts.wal_bytes), format::bytes)) }
        }
    }
}
