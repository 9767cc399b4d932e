//! The table of each node's use of the cold store.

use engine::NodeOverview;
use maud::{Html, html};
use routing::TierReport;

use super::facts::Facts;
use crate::history::Usage;
use crate::ui::{self, format};

const HEADINGS: [&str; 10] = [
    "Dnode",
    "Store",
    "#Local data",
    "#Remote data",
    "#Requests",
    "#Failed",
    "#Downloaded",
    "#Cache",
    "#Cache hits",
    "Last sweep",
];

/// Empty unless a node has a cold store or remote files.
pub(super) fn card(facts: &Facts) -> Html {
    let nodes =
        Vec::from_iter(facts.cluster.nodes.iter().filter_map(|node| Some((node, node.tier.as_ref()?))));
    if nodes.iter().all(|(_, tier)| tier.url.is_none() && tier.remote_files == 0) {
        return html! {};
    }
    let rows = html! { @for (node, tier) in &nodes { (row(node, tier, facts.now_ms)) } };
    html! { section #tiering .card { h2 { "Cold store" } (ui::table("Cold store", &HEADINGS, rows)) } }
}

fn row(node: &NodeOverview, tier: &TierReport, now_ms: i64) -> Html {
    let sweep_age_ms = tier.last_sweep_ns.map(|ns| now_ms.abs_diff(ns / 1_000_000));
    html! {
        tr data-key=(node.id) {
            td { span.phone-only { "Dnode " } (node.id) }
            td { (tier.url.as_deref().unwrap_or("Not configured")) }
            td.number { @if let Some(load) = &node.load { (format::bytes(Usage::of(load).data_bytes)) } @else { "–" } }
            td.number { (format::bytes(tier.remote_bytes)) }
            td.number { (format::count(tier.requests)) }
            td.number { (format::count(tier.failed_requests)) }
            td.number { (format::bytes(tier.downloaded_bytes)) }
            td.number { (format::bytes(tier.cache_bytes)) }
            td.number { (hit_share(tier)) }
            td {
                @if let Some(age_ms) = sweep_age_ms { (format::duration(age_ms)) " ago" } @else { "–" }
                @if let Some(note) = &tier.sweep_note { div.muted { (note) } }
            }
        }
    }
}

fn hit_share(tier: &TierReport) -> String {
    let reads = tier.cache_hits.saturating_add(tier.cache_misses);
    let percent = tier.cache_hits.saturating_mul(100).checked_div(reads);
    percent.map_or_else(|| "–".to_owned(), |percent| format!("{percent}%"))
}

#[cfg(test)]
mod tests {
    use model::DnodeId;

    use super::*;

    fn shown(tier: TierReport) -> String {
        let mut facts = Facts::default();
        facts.cluster.nodes.push(NodeOverview {
            id: DnodeId(1),
            endpoint: String::new(),
            started_ns: Some(0),
            is_leaving: false,
            clock: None,
            load: None,
            mnode_damage: None,
            tier: Some(tier),
        });
        card(&facts).into_string()
    }

    #[test]
    fn the_table_appears_only_with_a_store_or_remote_files() {
        assert_eq!(shown(TierReport::default()), "");
        assert!(shown(TierReport { remote_files: 1, ..TierReport::default() }).contains("Not configured"));
        let url = Some("s3://bucket/prefix".to_owned());
        let text = shown(TierReport { url, cache_hits: 3, cache_misses: 1, ..TierReport::default() });
        assert!(text.contains("s3://bucket/prefix") && text.contains("75%"), "{text}");
    }
}
