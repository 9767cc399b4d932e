//! Deletes the live results of the target children that belong to no source table.

use std::collections::BTreeSet;

use model::{Clock as _, Result};
use query::source::TimeRange;

use super::children::Children;
use super::context::{Context, NAMES_MAX};
use super::extent::first_keys;
use super::ranges::{after, before, hull, range};
use super::retention;
use super::write::delete;

pub(super) async fn empty(cx: &mut Context<'_>, children: &mut Children) -> Result<()> {
    children.load_all(cx).await?;
    let orphans = children.orphans(cx).await?;
    if orphans.is_empty() {
        return Ok(());
    }
    // If a table has only moved, later steps must write the windows that this one deletes.
    cx.expiry.renew_margin(cx.engine.clock().now_ns());
    let (plan, loss) = (cx.plan(), retention::summary(cx).await?);
    cx.note_hidden_results(i64::MIN);
    // A child does not tell whose results it has. Those past KEEP may come from another source.
    let finals = hull([plan.starts(loss.time()), cx.horizons.of_dropped()]);
    let kept = range(plan.first_open(cx.expiry.kept_from()), i64::MAX).intersect(cx.storable(None));
    let earlier = (!finals.is_empty()).then(|| before(finals.first));
    let live = Vec::from_iter(earlier.into_iter().chain([after(finals)]).map(|keys| keys.intersect(kept)));
    for names in orphans.chunks(NAMES_MAX) {
        let mut emptied: BTreeSet<String> = BTreeSet::new();
        for &time in live.iter().filter(|time| !time.is_empty()) {
            // Consumers of the target would see a DELETE that changes nothing.
            let with_rows = first_keys(cx, Some(names), time).await?;
            delete(cx, with_rows.keys().map(|name| (name.as_str(), time)).collect()).await?;
            emptied.extend(with_rows.into_keys());
        }
        if !emptied.is_empty() {
            let emptied = Vec::from_iter(emptied);
            let kept = first_keys(cx, Some(emptied.as_slice()), TimeRange::ALL).await?;
            kept.into_values().for_each(|key| cx.note_final(None, key));
        }
    }
    Ok(())
}
