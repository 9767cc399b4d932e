//! Gives a group a position in the partitions that have no message for it.
//!
//! Clients commit only where they have read something. With `latest`, the next owner of such a partition would skip what was
//! written in between. The client's reset policy is unknown, but without a message all policies give the same result.
//!
//! A start is provisional until a member commits in the topic. Until then it keeps neither the group nor the WAL.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use engine::{RowCommit, RowRequest, RowSearch};
use futures::future::join_all;
use mnode::{KafkaLease, KafkaPartition, KafkaPartitionState};
use model::{Code, Error, Feature, Result, VgroupId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::position::{commit, position};
use crate::request::Client;
use crate::topics::Topic;

/// The metadata of a provisional start.
pub(super) const PROVISIONAL: &str = "\0start";
/// Vnodes recognize a provisional start by its sequence number. Clients' commits have higher ones than both of these, so no
/// start replaces them.
const PROVISIONAL_SEQUENCE: u64 = 0;
pub(super) const START_SEQUENCE: u64 = 1;
/// How often a check is repeated, and how long it may read hidden rows.
const CHECK_PERIOD: Duration = Duration::from_secs(60);
/// How long after its beginning requests wait for a check.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The request that causes a check.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Occasion {
    Join,
    Commit,
}

/// The last checks under one lease.
#[derive(Default)]
pub(super) struct StartChecks(BTreeMap<Occasion, Check>);

/// A search for partitions without a position.
#[derive(Clone)]
pub(super) struct Check {
    begun: Instant,
    /// Its sender is dropped at the end.
    running: watch::Receiver<()>,
}

impl StartChecks {
    /// The last check, or a new one if that is due. It runs as a task, so it may outlast the request.
    pub fn check(
        &mut self,
        occasion: Occasion,
        client: &Arc<Client>,
        group: &str,
        topic: &Topic,
        lease: &Arc<KafkaLease>,
    ) -> Option<Check> {
        if !topic.metadata.level().has(Feature::ProvisionalStarts) {
            return None;
        }
        let (begun, checks) = (Instant::now(), &mut self.0);
        if let Some(check) = checks.get(&occasion).filter(|check| begun < check.begun + CHECK_PERIOD) {
            return Some(check.clone());
        }
        let (sender, running) = watch::channel(());
        let (client, lease) = (Arc::clone(client), Arc::downgrade(lease));
        let starts = Starts { occasion, client, group: group.to_owned(), topic: topic.clone(), lease };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = starts.client.engine.shutting_down() => {}
                () = sleep(CHECK_PERIOD) => {}
                () = starts.store_all() => {}
            }
            drop(sender);
        });
        let check = Check { begun, running };
        checks.insert(occasion, check.clone());
        Some(check)
    }
}

impl Check {
    /// Waits for its end, unless a vgroup has no leader or many rows are hidden.
    pub async fn wait(mut self) {
        let _ = timeout_at(self.begun + WAIT_MAX, self.running.changed()).await;
    }
}

/// Starts a group at the first row of each partition in which it has no position.
///
/// For a topic whose name a member has read as an empty partition. `latest` would skip the rows before its next assignment.
pub(super) async fn start_at_first_rows(
    client: &Client,
    group: &str,
    topic: &Topic,
    lease: &KafkaLease,
) -> Result<()> {
    let Client { engine, session, .. } = client;
    for partition in topic.metadata.kafka().partitions(topic.info.database) {
        if !matches!(partition.state, KafkaPartitionState::Served) {
            continue;
        }
        let epoch = lease.epoch(partition.vgroup).await?;
        if position(engine, group, topic, partition).await?.is_none() {
            let first = engine.find_row(session, topic.info.id, partition.vgroup, RowSearch::First).await?;
            let start = RowCommit {
                topic: topic.info.id,
                group: group.to_owned(),
                consumer: lease.id(),
                epoch,
                sequence: PROVISIONAL_SEQUENCE,
                row: first.number,
                metadata: PROVISIONAL.to_owned(),
            };
            commit(engine, lease, partition.vgroup, start).await?;
        }
    }
    Ok(())
}

/// The work of one check.
struct Starts {
    occasion: Occasion,
    client: Arc<Client>,
    group: String,
    topic: Topic,
    /// Weak, so that the check ends with the group.
    lease: Weak<KafkaLease>,
}

impl Starts {
    async fn store_all(&self) {
        let mut stores = Vec::new();
        for partition in self.topic.metadata.kafka().partitions(self.topic.info.database) {
            if matches!(partition.state, KafkaPartitionState::Served) {
                stores.push(self.store(partition));
            }
        }
        for error in join_all(stores).await.into_iter().filter_map(Result::err) {
            tracing::debug!(group = ?self.group, %error, "cannot store a start offset, a later request will retry");
        }
    }

    async fn store(&self, partition: &KafkaPartition) -> Result<()> {
        let (engine, vgroup) = (&*self.client.engine, partition.vgroup);
        // First, so that no earlier coordinator can still commit after the position is read.
        let epoch = self.lease()?.epoch(vgroup).await?;
        let row = match position(engine, &self.group, &self.topic, partition).await? {
            Some(own) => {
                (self.occasion == Occasion::Commit && own.metadata == PROVISIONAL).then_some(own.row)
            }
            None => self.end_without_messages(vgroup).await?,
        };
        let Some(row) = row else { return Ok(()) };
        let (sequence, metadata) = match self.occasion {
            Occasion::Join => (PROVISIONAL_SEQUENCE, PROVISIONAL.to_owned()),
            Occasion::Commit => (START_SEQUENCE, String::new()),
        };
        let (lease, topic, group) = (self.lease()?, self.topic.info.id, self.group.clone());
        let start = RowCommit { topic, group, consumer: lease.id(), epoch, sequence, row, metadata };
        commit(engine, &lease, vgroup, start).await
    }

    /// The partition's present end, if the topic shows no row before it.
    async fn end_without_messages(&self, vgroup: VgroupId) -> Result<Option<u64>> {
        let Client { engine, session, .. } = &*self.client;
        let first = engine.find_row(session, self.topic.info.id, vgroup, RowSearch::First).await?;
        let (mut from, end) = (first.number, first.bounds.next);
        let mut reader = engine.row_reader(self.topic.info.id, vgroup);
        while from < end {
            let batch = reader.read(session, RowRequest { from, rows_max: 1, bytes_max: 1 }).await?;
            let message = batch.blocks.first().and_then(|block| block.numbers.first()).copied();
            // A topic whose table was dropped does not advance.
            if message.is_some_and(|row| row < end) || batch.next <= from || self.lease.strong_count() == 0 {
                return Ok(None);
            }
            from = batch.next;
            tokio::task::yield_now().await;
        }
        Ok(Some(end))
    }

    fn lease(&self) -> Result<Arc<KafkaLease>> {
        self.lease.upgrade().ok_or_else(|| Error::of(Code::ConsumerNotExist))
    }
}
