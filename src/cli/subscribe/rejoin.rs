//! Who stands still for longer than its session lasts (stopped, asleep, or held up by whoever reads its output) is put out
//! of its group. `tidemark subscribe` joins again and goes on behind what it has printed.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{Connection, Consumer, Message};
use model::{Code, Error, Result};

use crate::cli::common::{note, text_literal};

/// Up to where each vgroup was read and printed.
#[derive(Debug, Default)]
pub(super) struct Printed(BTreeMap<u32, i64>);

impl Printed {
    /// All of `message` was printed.
    pub(super) fn add(&mut self, message: &Message) {
        self.0.insert(message.vgroup(), message.next());
    }

    /// The next message of `topic`, the consumer's only one. Joins the group again where it has put the consumer out; then
    /// nothing has come yet.
    ///
    /// # Errors
    /// Of the poll; 0x03E6 stays one where the configuration says not to reconnect, and where the group is gone, which is
    /// what somebody wanted who dropped it by force. Why the consumer may not join.
    pub(super) async fn poll(
        &mut self,
        topic: &str,
        consumer: &Consumer,
        wait: Duration,
    ) -> Result<Option<Message>> {
        match consumer.poll(wait).await {
            Err(error) if error.code() == Code::ConsumerNotExist && consumer.config().reconnect => {
                self.join_again(topic, consumer, error).await.map(|()| None)
            }
            Ok(None) => {
                self.add_all(consumer);
                Ok(None)
            }
            polled => polled,
        }
    }

    /// Nothing is there that was not printed: a group that began at the latest record may have committed nothing yet, and
    /// would begin at what is the latest then.
    fn add_all(&mut self, consumer: &Consumer) {
        for (topic, vgroup) in consumer.membership().vgroups {
            if let Ok(position) = consumer.position(&topic, vgroup) {
                self.0.insert(vgroup, position);
            }
        }
    }

    async fn join_again(&self, topic: &str, consumer: &Consumer, error: Error) -> Result<()> {
        if !has_group(topic, consumer).await? {
            return Err(error);
        }
        note(&format!("rejoining the group: {}", error.message()));
        consumer.subscribe([topic]).await?;
        for part in consumer.assignment(topic).await? {
            let Some(printed) = self.0.get(&part.vgroup) else { continue };
            // Further is what another member has done meanwhile.
            let committed = consumer.committed(topic, part.vgroup).await.ok();
            if committed.is_none_or(|committed| committed < *printed) {
                // Refused where the log has lost it meanwhile: then the server says where the group goes on.
                let _ = consumer.seek(topic, part.vgroup, *printed);
            }
        }
        Ok(())
    }
}

/// Whether the consumer's group is still there. One that its last member has left is.
async fn has_group(topic: &str, consumer: &Consumer) -> Result<bool> {
    let config = consumer.config();
    let sql = format!(
        "SELECT COUNT(*) FROM information_schema.ins_subscriptions WHERE topic_name = {} AND consumer_group = {}",
        text_literal(topic),
        text_literal(&config.group)
    );
    let connection = Connection::connect(config.connect.clone()).await?;
    let rows = connection.sql(&sql).await?.rows().await?;
    let count: Option<i64> = rows.iter().next().map(|row| row.get(0)).transpose()?;
    Ok(count.is_some_and(|count| count > 0))
}
