//! Who stands still for longer than its session lasts (stopped, asleep, or held up by whoever reads its output) is put out
//! of its group. `tidemark subscribe` joins again and goes on behind what it has printed.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{AutoOffsetReset, Consumer, ConsumerSettings, Message};
use model::{Code, Error, ErrorReason, Result, quote_text};
use tool_common::{connect, note};

/// Up to where each vgroup was read and printed.
#[derive(Debug, Default)]
pub(super) struct Printed(BTreeMap<u32, i64>);

impl Printed {
    /// All of `message` was printed.
    pub(super) fn add(&mut self, message: &Message) {
        // No offset names a position in a snapshot, so the group resumes that at its last commit.
        match message.is_snapshot() {
            true => self.0.remove(&message.vgroup()),
            false => self.0.insert(message.vgroup(), message.next()),
        };
    }

    /// The next message of `topic`, the consumer's only one. Joins the group again where it has put the consumer out; then
    /// nothing has come yet.
    ///
    /// # Errors
    /// Of the poll; 0x03E6 stays one where the configuration says not to reconnect, and where the group is gone, which is
    /// what somebody wanted who dropped it by force, unless it may have disappeared for being empty. Why the consumer may not
    /// join.
    pub(super) async fn poll(
        &mut self,
        topic: &str,
        consumer: &Consumer,
        wait: Duration,
    ) -> Result<Option<Message>> {
        match consumer.poll(wait).await {
            Err(error) if error.code() == Code::ConsumerNotExist && consumer.settings().reconnect => {
                self.join_again(topic, consumer, error).await.map(|()| None)
            }
            polled => polled,
        }
    }

    async fn join_again(&mut self, topic: &str, consumer: &Consumer, error: Error) -> Result<()> {
        if !may_have_disappeared(consumer.settings(), &error) && !has_group(topic, consumer).await? {
            return Err(error);
        }
        note(&format!("rejoining the group: {}", error.message()));
        // These include vgroups that have delivered nothing yet.
        self.0.extend(
            consumer.positions_at_removal().into_iter().map(|((_, vgroup), position)| (vgroup, position)),
        );
        consumer.subscribe([topic]).await?;
        // This loads the WAL ranges that the seeks are checked against.
        match consumer.assignment(topic).await {
            Err(error) if error.code() != Code::SnapshotMode => return Err(error),
            _ => {}
        }
        for (_, vgroup) in consumer.membership().vgroups {
            let committed = consumer.committed(topic, vgroup).await.ok();
            let Some(printed) = self.0.get(&vgroup) else {
                if committed.is_none() && consumer.settings().auto_offset_reset == AutoOffsetReset::Latest {
                    note(&format!(
                        "vgroup {vgroup} has no known position: rows written before rejoining may be skipped"
                    ));
                }
                continue;
            };
            // A later commit comes from another member.
            if committed.is_none_or(|committed| committed < *printed) {
                // Refused where the log has lost it meanwhile: then the server says where the group goes on.
                let _ = consumer.seek(topic, vgroup, *printed);
            }
        }
        Ok(())
    }
}

/// Whether the server may have removed the group for being empty: the consumer has timed out, and has committed nothing.
fn may_have_disappeared(config: &ConsumerSettings, removal: &Error) -> bool {
    (config.enable_replay || !config.enable_auto_commit)
        && matches!(removal.reason(), Some(ErrorReason::SessionTimeout | ErrorReason::PollTimeout))
}

/// Whether the consumer's group is still there.
async fn has_group(topic: &str, consumer: &Consumer) -> Result<bool> {
    let config = consumer.settings();
    let sql = format!(
        "SELECT COUNT(*) FROM information_schema.ins_subscriptions WHERE topic_name = {} AND consumer_group = {}",
        quote_text(topic),
        quote_text(&config.group)
    );
    let connection = connect::shared(&config.connect).await?;
    let rows = connection.sql_with_dialect(model::SqlDialect::Tdengine, &sql).await?.rows().await?;
    let count: Option<i64> = rows.iter().next().map(|row| row.get(0)).transpose()?;
    Ok(count.is_some_and(|count| count > 0))
}
