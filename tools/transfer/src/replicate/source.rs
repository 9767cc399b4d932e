//! The topic on the source, and how often it is polled and committed.

use std::collections::BTreeSet;
use std::time::Duration;

use client::{Connection, Consumer, Message};
use model::cold::ColdCollect as _;
use model::{Code, Error, Result, quote_name, quote_text};
use tool_common::note;

use super::cut::Offsets;
use super::layout::Layout;

/// The timeout of one poll.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);
/// How often the offsets of written rows are committed.
pub(super) const COMMIT_PERIOD: Duration = Duration::from_secs(1);

/// The topic, and the flags that control how it is read.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) connection: Connection,
    pub(super) database: String,
    pub(super) topic: String,
    pub(super) until_end: bool,
    /// A group without offsets starts at the end of the WAL.
    pub(super) is_from_latest: bool,
    pub(super) accept_loss: bool,
    pub(super) table_keep: bool,
}

impl Source {
    /// The group's offsets in all vgroups of `layout`.
    pub(super) async fn offsets(&self, consumer: &Consumer, layout: &Layout) -> Result<Offsets> {
        let vgroups = layout.all();
        let offsets = consumer.group_offsets(&self.topic, &vgroups).await?;
        Ok(vgroups.into_iter().zip(offsets).cold_collect())
    }

    /// The vgroups whose row for the group in `ins_subscriptions` meets `condition`.
    pub(super) async fn group_vgroups(&self, consumer: &Consumer, condition: &str) -> Result<BTreeSet<u32>> {
        let sql = format!(
            "SELECT vgroup_id FROM information_schema.ins_subscriptions \
             WHERE topic_name = {} AND consumer_group = {} AND {condition}",
            quote_text(&self.topic),
            quote_text(&consumer.settings().group)
        );
        let rows = self.connection.sql(&sql).await?.rows().await?;
        rows.iter().map(|row| row.get::<u32>(0)).collect()
    }

    /// The remedy when the target cannot be completed.
    pub(super) fn rebuild_hint(&self, consumer: &Consumer) -> String {
        let (group, topic) = (quote_name(&consumer.settings().group), quote_name(&self.topic));
        format!(
            "drop the target database, run DROP CONSUMER GROUP {group} ON {topic} on the source, and start again"
        )
    }

    /// Polls once. The consumer's own remedy for a restored source, to start again, is not enough for a target. If the loss
    /// is accepted, a restore is reported as a rebalance, after which the replication resumes at the committed offsets.
    pub(super) async fn poll(&self, consumer: &Consumer) -> Result<Option<Message>> {
        // The consumer would reconnect for ever without a word. The ping fails if the source stays away.
        if consumer.membership().lost.is_some() {
            self.connection.ping().await?;
        }
        consumer.poll(POLL_TIMEOUT).await.map_err(|error| match error.code() {
            Code::OffsetOutOfRange if self.accept_loss => {
                note(&format!("{}; the target keeps what it has", error.message()));
                Error::text(Code::TopicRebalancing, error.message().to_owned())
            }
            Code::OffsetOutOfRange => error.hint(format!(
                "start again with --accept-loss to keep what the target has, or export what you need, {}",
                self.rebuild_hint(consumer)
            )),
            _ => error,
        })
    }
}
