//! The task that polls and commits for one member.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use client::{Consumer, Message, Skipped};
use engine::Holder as _;
use futures::future::{join_all, try_join};
use model::{Code, Error, Result, TopicId};
use services::GroupPartition;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::Shared;
use super::progress::Progress;
use super::window::Commit;

/// How often an idle member checks its authorization, and commits past records that the topic does not show.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two commits of a vgroup, each of which is a WAL record.
const COMMIT_INTERVAL: Duration = Duration::from_millis(20);
/// How soon a failed commit is repeated, and a lost vgroup is noticed without an acknowledgement.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long the last commit may take, and then leaving.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Driver {
    shared: Arc<Shared>,
    consumer: Consumer,
    topic: TopicId,
}

impl Driver {
    pub fn new(shared: Arc<Shared>, consumer: Consumer) -> Self {
        Self { shared, consumer, topic: TopicId::default() }
    }

    /// Joins the group, delivers until `stop` or an error, commits and leaves.
    pub async fn run(mut self, joined: oneshot::Sender<Result<()>>, mut stop: oneshot::Receiver<()>) {
        let _tracked = self.shared.mqtt.groups().track_member();
        let subscribed = self.subscribe().await;
        let is_member = subscribed.is_ok();
        if joined.send(subscribed).is_ok() && is_member {
            tokio::select! {
                biased;
                _ = &mut stop => {}
                Err(error) = self.deliver() => {
                    self.shared.window.lock().fail(error);
                    // Acknowledgements can still arrive until the connection closes.
                    let _ = timeout(LEAVE_TIMEOUT, stop).await;
                }
            }
            let settled = timeout(LEAVE_TIMEOUT, self.settle()).await;
            if let Err(error) = settled.map_err(|_| Error::of(Code::NotLeader)).flatten() {
                tracing::warn!(group = self.group(), %error, "an MQTT client left its group without a last commit");
            }
        }
        if !matches!(timeout(LEAVE_TIMEOUT, self.consumer.abandon()).await, Ok(Ok(()))) {
            tracing::debug!(group = self.group(), "cannot leave the consumer group");
        }
    }

    async fn subscribe(&mut self) -> Result<()> {
        let Shared { engine, topic, .. } = &*self.shared;
        tokio::select! {
            subscribed = self.consumer.subscribe([topic.clone()]) => subscribed?,
            () = engine.shutting_down() => return Err(Error::of(Code::ShuttingDown)),
        }
        self.topic = engine.metadata().catalog().topic(topic)?.id;
        Ok(())
    }

    async fn deliver(&self) -> Result<Infallible> {
        let deliver = async {
            match self.shared.qos {
                0 => self.deliver_at_most_once().await,
                _ => try_join(self.deliver_at_least_once(), self.keep_committing())
                    .await
                    .map(|(never, _)| never),
            }
        };
        tokio::select! {
            failed = deliver => failed,
            error = self.shared.account.evicted() => {
                // A stalled connection does not look at the window.
                self.shared.mailbox.evict(&error);
                Err(error)
            }
        }
    }

    /// Commits a message before its first row is sent.
    async fn deliver_at_most_once(&self) -> Result<Infallible> {
        loop {
            let (message, progress) = self.poll().await?;
            let committed = loop {
                match self.consumer.commit_sync(&message).await {
                    Err(error) if error.may_retry() && !is_fenced(&error) => sleep(RETRY_INTERVAL).await,
                    committed => break committed,
                }
            };
            match committed {
                Err(error) if is_fenced(&error) => continue,
                committed => committed?,
            }
            self.shared.mqtt.groups().forget_before(&self.partition(&message), message.begin());
            self.shared.window.lock().push(message, progress, &self.shared.account);
            while !self.shared.window.lock().is_drained() {
                self.shared.room.notified().await;
            }
            self.shared.window.lock().retain(|_| false);
        }
    }

    async fn deliver_at_least_once(&self) -> Result<Infallible> {
        let memory = self.shared.engine.client_memory();
        loop {
            while !self.shared.window.lock().has_room(memory.is_scarce()) {
                self.shared.room.notified().await;
            }
            let (message, progress) = self.poll().await?;
            self.drop_lost_vgroups();
            self.shared.window.lock().push(Arc::clone(&message), progress, &self.shared.account);
            // The next poll would otherwise hand the vgroup over, and its new owner would repeat the rows in flight.
            self.consumer.hold(&message, true);
            self.shared.progress.notify_one();
        }
    }

    /// The next message, without the rows that former members have acknowledged.
    async fn poll(&self) -> Result<(Arc<Message>, Progress)> {
        let Shared { mqtt, client, filter, topic, window, .. } = &*self.shared;
        let message = loop {
            mqtt.may_consume(client, filter)?;
            match self.consumer.poll(IDLE_INTERVAL).await? {
                Some(message) => break message,
                // No row depends on this commit, so a failure only leaves it to the next one.
                None if window.lock().is_empty() => drop(self.consumer.commit_all_sync().await),
                None => {}
            }
        };
        let (groups, partition, vgroup) = (mqtt.groups(), self.partition(&message), message.vgroup());
        if let Some(Skipped { from, to }) = message.skipped() {
            let group = self.group();
            tracing::warn!(group, topic, vgroup, from, to, "an MQTT group member passed a gap in the WAL");
        }
        // Includes later records: a new group has committed by the time it reaches them, and would pass the check below.
        let mut earlier = groups.acknowledged_from(&partition, message.begin());
        if !earlier.is_empty()
            && self.consumer.committed(topic, vgroup).await.is_err_and(|e| e.code() == Code::NoCommitted)
        {
            // Members commit when they remember rows, so these are from a dropped group of the same name.
            groups.forget_before(&partition, i64::MAX);
            earlier.clear();
        }
        let progress = Progress::new(message.row_versions(), message.next(), &earlier);
        Ok((Arc::new(message), progress))
    }

    async fn keep_committing(&self) -> Result<Infallible> {
        loop {
            let progress = self.shared.progress.notified();
            if self.shared.window.lock().is_empty() {
                progress.await;
            } else if timeout(RETRY_INTERVAL, progress).await.is_ok() {
                // A slow client stays a member for as long as it acknowledges.
                self.consumer.keep_polling();
            } else if self.shared.window.lock().due_commits().is_empty() {
                self.drop_lost_vgroups();
                continue;
            }
            match self.commit_acknowledged().await {
                Err(error) if !error.may_retry() => return Err(error),
                _ => sleep(COMMIT_INTERVAL).await,
            }
        }
    }

    async fn commit_acknowledged(&self) -> Result<()> {
        // First, so that a failed commit repeats nothing on this node.
        for entry in self.shared.window.lock().entries() {
            let (partition, rows) = (self.partition(&entry.message), entry.progress.acknowledged_rows());
            self.shared.mqtt.groups().remember(&partition, rows);
        }
        self.drop_lost_vgroups();
        let commits = self.shared.window.lock().due_commits();
        join_all(commits.iter().map(|commit| self.commit(commit))).await.into_iter().collect()
    }

    async fn commit(&self, commit: &Commit) -> Result<()> {
        let Commit { message, offset, .. } = commit;
        let committed = self.consumer.commit_within(message, *offset).await;
        let mut window = self.shared.window.lock();
        match committed {
            Ok(()) => {
                window.committed(commit);
                self.shared.mqtt.groups().forget_before(&self.partition(message), *offset);
            }
            Err(error) if is_fenced(&error) => window.retain(|entry| {
                (entry.message.vgroup(), entry.message.epoch()) != (message.vgroup(), message.epoch())
            }),
            Err(error) => return Err(error),
        }
        if window.entries().all(|entry| entry.message.vgroup() != message.vgroup()) {
            self.consumer.hold(message, false);
        }
        self.shared.room.notify_one();
        Ok(())
    }

    /// Their new owner reads from the committed offset.
    fn drop_lost_vgroups(&self) {
        self.shared.window.lock().retain(|entry| self.consumer.owns(&entry.message));
        self.shared.room.notify_one();
    }

    /// The last commit. With QoS 0 it gives back the records of which no row was sent.
    async fn settle(&self) -> Result<()> {
        if self.shared.qos > 0 {
            return self.commit_acknowledged().await;
        }
        let unsent = {
            let window = self.shared.window.lock();
            window.entries().next().map(|entry| (Arc::clone(&entry.message), entry.progress.unsent_offset()))
        };
        match unsent.filter(|(message, offset)| *offset < message.next()) {
            Some((message, offset)) => self.consumer.commit_within(&message, offset).await,
            None => Ok(()),
        }
    }

    fn group(&self) -> &str {
        &self.consumer.settings().group
    }

    fn partition(&self, message: &Message) -> GroupPartition {
        GroupPartition { topic: self.topic, group: self.group().to_owned(), vgroup: message.vgroup() }
    }
}

/// Whether a commit failed because the vgroup has moved to another member.
fn is_fenced(error: &Error) -> bool {
    matches!(error.code(), Code::ConsumerMismatch | Code::VgroupNotAssigned)
}
