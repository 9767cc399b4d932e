//! Limits the child tables of `_mqtt.messages` and `_mqtt.retained`. There is one for each topic, and it takes memory until it is dropped.
//!
//! The node keeps an upper estimate: the vnodes' last count, plus every table that it has admitted since. Below the
//! limit it admits a table without asking whether that exists.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use model::mqtt::DATABASE;
use model::{Clock as _, Code, Error, Result, VgroupId};
use query::source::TableListRequest;
use row_writer::{Bound, Reservation, Table};
use system_logs::mqtt::MessageTable;

use super::state::Store;
use super::topic_counts::TableCount;

/// How long a node in a cluster relies on its count, which misses the tables that other nodes create.
const RECOUNT_NS: u64 = 10_000_000_000;
/// The same at the limit, where dropped tables may have made room.
const RECOUNT_AT_LIMIT_NS: u64 = 1_000_000_000;
/// How long, and how often, a recount at the limit waits for writes in flight to finish.
const SETTLE_PAUSE: Duration = Duration::from_millis(20);
const SETTLE_PAUSES_MAX: usize = 5;

/// Rows, with the table that [`Store::table`] has checked for them.
pub(super) type Checked = ((Arc<Table>, Option<Reservation>), Bound);

impl Store {
    /// The table of the rows, after checking that its name is not another table's, or that `_mqtt` has room for it.
    pub(super) async fn table(&self, bound: &Bound) -> Result<(Arc<Table>, Option<Reservation>)> {
        if bound.database.name != DATABASE {
            return Ok((self.writer.table(bound).await?, None));
        }
        // In `_mqtt`, names are hashes, so no other table has them.
        let (table, mut reservation) = (self.writer.cached_table(&bound.database, &bound.child.name)?, None);
        if !table.has_owner(bound.stable.uid) {
            reservation = Box::pin(self.admit_topic(bound, &table)).await?;
        }
        Ok((table, reservation))
    }

    /// Admits a table of `_mqtt` that this node does not know, unless it is new and over the limit.
    async fn admit_topic(&self, bound: &Bound, table: &Table) -> Result<Option<Reservation>> {
        if let Ok(reservation) = self.reserve_topic(bound, table, false).await {
            return Ok(reservation);
        }
        if self.writer.look_up(bound).await?.is_some() {
            table.set_owner(bound.stable.uid);
            return Ok(None);
        }
        self.reserve_topic(bound, table, true).await
    }

    /// Only a table that `is_new` is worth a recount at the limit.
    async fn reserve_topic(&self, bound: &Bound, table: &Table, is_new: bool) -> Result<Option<Reservation>> {
        let (mut count, max) = (self.topic_limit.0.lock().await, self.settings.topics_max);
        if table.has_owner(bound.stable.uid) {
            return Ok(None);
        }
        let age_ns = self.engine.clock().now_ns().abs_diff(count.counted_ns);
        if count.database != Some(bound.database.id)
            || (self.engine.is_clustered() && age_ns > RECOUNT_NS)
            || (is_new && count.estimate() >= max && (count.admitted > 0 || age_ns > RECOUNT_AT_LIMIT_NS))
        {
            self.count_topics(&mut count, bound).await;
            // A table whose write is in flight may be counted twice, which must not cause a refusal.
            for _ in 0..SETTLE_PAUSES_MAX {
                if !is_new || !(max..max + count.admitted).contains(&count.estimate()) {
                    break;
                }
                tokio::time::sleep(SETTLE_PAUSE).await;
                if count.reservations.in_flight() == count.admitted {
                    break;
                }
                self.count_topics(&mut count, bound).await;
            }
        }
        if count.estimate() >= max {
            return Err(Error::with(Code::MqttLimit, format_args!("too many topics: topics_max={max}"))
                .hint(
                    "publish to an existing topic, drop unused child tables of _mqtt, or raise topics_max",
                ));
        }
        count.admitted += 1;
        table.set_owner(bound.stable.uid);
        Ok(Some(count.reservations.clone()))
    }

    /// A vgroup that does not answer keeps its last count, so that it does not stop the writes to the others.
    async fn count_topics(&self, count: &mut TableCount, bound: &Bound) {
        // Read first, so that a table that is created meanwhile is counted twice rather than missed.
        let in_flight = count.reservations.in_flight();
        let vgroups = &bound.database.vgroups;
        let statuses = self.engine.statuses(vgroups).await;
        count.counted.retain(|vgroup, _| vgroups.contains(vgroup));
        let answers = vgroups.iter().zip(statuses);
        let answers = Vec::from_iter(
            answers.filter_map(|(vgroup, status)| Some((*vgroup, status.ok()?.counts.tables))),
        );
        count.counted.extend(answers.iter().copied());
        // Below the limit, an estimate that includes the tables of sessions will do.
        if count.counted.values().sum::<usize>().saturating_add(in_flight) >= self.settings.topics_max {
            let of_topics = |(vgroup, tables): (VgroupId, usize)| async move {
                (vgroup, tables.saturating_sub(self.other_children(vgroup).await.unwrap_or(0)))
            };
            count.counted.extend(join_all(Vec::from_iter(answers.into_iter().map(of_topics))).await);
        }
        count.database = Some(bound.database.id);
        (count.admitted, count.counted_ns) = (in_flight, self.engine.clock().now_ns());
    }

    /// The child tables of a vgroup that belong to no topic.
    async fn other_children(&self, vgroup: VgroupId) -> Result<usize> {
        let database = Arc::clone(self.engine.cache().catalog().database(DATABASE)?);
        let of_topics = [MessageTable::Messages.name(), MessageTable::Retained.name()];
        let others = database.stables.values().filter(|stable| !of_topics.contains(&stable.name.as_str()));
        let (vnode, mut children) = (self.engine.router().route(vgroup)?, 0);
        for stable in Vec::from_iter(others.map(|stable| stable.uid)) {
            children += vnode.select_children(TableListRequest { stable, filter: None }).await?.len();
        }
        Ok(children)
    }
}
