//! Consumers of topics.

mod background;
mod commit_stream;
mod consume_call;
mod driver;
mod grpc;
mod hand_over;
#[cfg(test)]
mod hand_over_tests;
mod history;
mod key;
mod membership;
mod message;
mod mirror;
mod offsets;
mod pipelining;
mod position;
mod relay;
mod settings;
mod snapshot;
#[cfg(test)]
mod snapshot_tests;
mod state;
#[cfg(test)]
mod state_tests;
mod unavailable;
mod wire;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use proto::subscription::SubscriptionService;
use proto::v1;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub use membership::{ConsumerState, Membership};
pub use message::{Block, Message, MessageKind, Skipped};
pub use offsets::VgroupAssignment;
pub use position::TimeOffset;
pub use settings::{AutoOffsetReset, CommitCallback, ConfigError, ConsumerSettings};
pub use unavailable::OfflineVgroup;

use crate::connection::Connection;
use crate::retry::RetryPolicy;
use background::Background;
use driver::Shared;
use grpc::GrpcService;
use key::Key;
use offsets::Commit;
use state::{Settings, State, Step};

/// Messages as a stream, see [`Consumer::stream`].
pub type Messages<'a> = BoxStream<'a, Result<Message>>;

/// The timeout of each poll in [`Consumer::stream`].
const STREAM_POLL: Duration = Duration::from_secs(1);
const TOPIC_BYTES_MAX: usize = 192;
/// TMQ's budget: 240 attempts, half a second apart.
const SUBSCRIBE_BUDGET: Duration = Duration::from_mins(2);
const SUBSCRIBE_RETRY: RetryPolicy = RetryPolicy {
    attempts: 240,
    pause_first: Duration::from_millis(20),
    pause_max: Duration::from_millis(500),
};
/// How long a leaving consumer waits for the coordinator to confirm.
const LEAVE_BUDGET: Duration = Duration::from_secs(10);

/// A member of a consumer group. It reads its assigned vgroups in WAL order, with at-least-once delivery.
///
/// The server pushes messages into a small local queue, and [`poll`](Self::poll) takes them from there. After a lost
/// connection, the consumer reconnects, resubscribes and resumes from its positions, also at another node. All methods take `&self`, so one
/// task can commit while another polls.
///
/// When a rebalance revokes a vgroup, the consumer stops returning its messages. The next `poll` signals that the
/// earlier messages are processed: it commits the position if auto-commit is on, and releases the vgroup to its new
/// owner. With manual commits, commit before polling again. The group waits only a few seconds for the release. After
/// that, or after a crash, uncommitted messages are redelivered.
///
/// [`close`](Self::close) commits (with auto-commit) and leaves the group. Dropping the consumer acts like a crash: the
/// group removes it after the session timeout.
///
/// ```no_run
/// use std::time::Duration;
/// use client::{AutoOffsetReset, Consumer, ConsumerSettings};
///
/// # #[tokio::main]
/// # async fn main() -> client::Result<()> {
/// let mut settings = ConsumerSettings::new("billing");
/// settings.auto_offset_reset = AutoOffsetReset::Earliest;
/// let consumer = Consumer::open(settings).await?;
/// consumer.subscribe(["alarms"]).await?;
/// while let Some(message) = consumer.poll(Duration::from_secs(5)).await? {
///     for (row, version) in message.rows().zip(message.row_versions()) {
///         println!("vgroup {} version {version}: {:?}", message.vgroup(), row.value(0));
///     }
///     consumer.commit_sync(&message).await?;
/// }
/// consumer.close().await
/// # }
/// ```
pub struct Consumer {
    shared: Arc<Shared>,
    driver: Mutex<Option<JoinHandle<()>>>,
    /// Subscribing, unsubscribing and closing happen one at a time.
    membership: tokio::sync::Mutex<()>,
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("id", &self.id_text())
            .field("group", &self.shared.config.group)
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // A driver that is still running must not report the end of its streams as a lost connection.
        self.shared.state.lock().leaving();
        self.stop_driver();
    }
}

/// The settings that the state machine needs.
fn state_settings(config: &ConsumerSettings) -> Settings {
    Settings {
        reset: config.auto_offset_reset,
        auto_commit_interval: config
            .commits_automatically()
            .then(|| Duration::from_millis(config.auto_commit_interval_ms.into())),
        commits_start: config.commits_automatically(),
        replay: config.enable_replay,
        replay_speed: None,
        snapshot: config.snapshot,
        messages_ahead: config.messages_ahead.max(1),
    }
}

impl Connection {
    /// Creates a consumer on this connection. The `td.connect.*` settings are ignored.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] for a missing or invalid group, or a heartbeat interval not below the session
    /// timeout.
    pub fn consumer_with(&self, settings: ConsumerSettings) -> Result<Consumer> {
        Consumer::build(Arc::new(GrpcService::new(self.clone())), self.settings().retry.clone(), settings)
    }
}

impl Consumer {
    /// Connects, logs in and creates a consumer. It joins its group at [`Self::subscribe`].
    ///
    /// # Errors
    /// See [`Connection::open`] and [`Connection::consumer_with`].
    pub async fn open(settings: ConsumerSettings) -> Result<Self> {
        settings.check()?;
        Connection::open(settings.connect.clone()).await?.consumer_with(settings)
    }

    /// Creates a consumer that calls `service` directly, such as an engine in the same process. The service determines
    /// the user, so `td.connect.*` is ignored.
    ///
    /// # Errors
    /// See [`ConsumerSettings::check`].
    pub fn in_process(service: Arc<dyn SubscriptionService>, settings: ConsumerSettings) -> Result<Self> {
        Self::build(service, settings.connect.retry.clone(), settings)
    }

    fn build(
        service: Arc<dyn SubscriptionService>,
        retry: RetryPolicy,
        settings: ConsumerSettings,
    ) -> Result<Self> {
        settings.check()?;
        let shared = Shared {
            service,
            retry,
            consumer: rand::random_range(1..=u64::MAX),
            started: Instant::now(),
            state: Mutex::new(State::new(state_settings(&settings))),
            config: settings,
            excluded_mark: Mutex::new(0),
            changed: Notify::new(),
            outgoing: Notify::new(),
            background: Background::default(),
        };
        Ok(Self {
            shared: Arc::new(shared),
            driver: Mutex::new(None),
            membership: tokio::sync::Mutex::new(()),
        })
    }

    /// Returns the random consumer id, which SHOW CONSUMERS prints in hexadecimal.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.shared.consumer
    }

    fn id_text(&self) -> String {
        format!("{:#x}", self.shared.consumer)
    }

    /// Returns the lifecycle state.
    #[must_use]
    pub fn state(&self) -> ConsumerState {
        self.shared.state.lock().consumer_state()
    }

    // ------------------------------------------------------------------------------------------------ subscription

    /// Replaces the subscription with `topics` and waits for an assignment.
    ///
    /// Vgroups that stay assigned keep their positions. If a topic is removed and auto-commit is on, all positions are
    /// committed first. Empty names are ignored, and an empty set acts as [`Self::unsubscribe`]. If the server rejects
    /// the call, the previous subscription stays in place.
    ///
    /// # Errors
    /// - [`Code::TopicNotExist`], [`Code::NoPrivilege`] or [`Code::GroupLimit`] from the server.
    /// - [`Code::ReplayKind`] or [`Code::ReplayVgroups`] if a topic cannot be replayed.
    /// - [`Code::ConsumerNotReady`] if no assignment arrives within two minutes.
    /// - [`Code::InvalidParameters`] for a name longer than 192 bytes.
    /// - [`Code::ConsumerClosed`] after `close`.
    pub async fn subscribe<T: Into<String>>(&self, topics: impl IntoIterator<Item = T>) -> Result<()> {
        // TDengine's clients ignore an empty name.
        let topics: BTreeSet<String> =
            topics.into_iter().map(Into::into).filter(|t: &String| !t.is_empty()).collect();
        self.subscribe_boxed(topics).await
    }

    #[inline(never)]
    fn subscribe_boxed(&self, topics: BTreeSet<String>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if topics.is_empty() {
                return self.unsubscribe().await;
            }
            if let Some(long) = topics.iter().find(|topic| topic.len() > TOPIC_BYTES_MAX) {
                return Err(Error::with(Code::InvalidParameters, format!("topic name too long: {long}")));
            }
            let _one_at_a_time = self.membership.lock().await;
            if self.shared.state.lock().is_closed_by_application() {
                return Err(Error::of(Code::ConsumerClosed));
            }
            let deadline = Instant::now() + SUBSCRIBE_BUDGET;
            self.commit_before_change(&topics).await;
            self.shared.state.lock().requesting(Some(topics.clone()));
            let requested = self.request_topics(topics.iter().cloned().collect()).await;
            requested.inspect_err(|_| self.shared.state.lock().requesting(None))?;
            if self.state() != ConsumerState::Ready {
                // The driver of an earlier subscription may still be exiting.
                self.stop_driver();
            }
            self.shared.state.lock().accepted(topics, self.shared.now());
            self.start_driver();
            let assigned = self.shared.wait_until(deadline, |state| match state.closed() {
                Some(error) => Some(Err(error)),
                None => state.is_assigned().then_some(Ok(())),
            });
            assigned.await.unwrap_or_else(|| Err(Error::of(Code::ConsumerNotReady)))
        })
    }

    /// Like a poll, a change of topics signals that the delivered messages are processed. Removed topics cannot be
    /// committed afterwards.
    async fn commit_before_change(&self, topics: &BTreeSet<String>) {
        let changes = self.shared.state.lock().removes_topics(topics);
        if changes && self.shared.config.commits_automatically() {
            let done = self.commit_all_sync().await;
            if let Err(error) = done {
                tracing::warn!(group = self.shared.config.group, %error, "automatic commit failed");
            }
        }
    }

    /// Sends the topics to the coordinator. Retries while it is busy with this consumer or with the database.
    async fn request_topics(&self, topics: Vec<String>) -> Result<()> {
        let mut failed = 0;
        loop {
            let error = match self.shared.request_topics(topics.clone()).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            failed += 1;
            let busy = matches!(error.code(), Code::ConsumerNotReady | Code::Conflict);
            match SUBSCRIBE_RETRY.jittered_pause_after(failed, self.shared.consumer) {
                Some(pause) if busy => tokio::time::sleep(pause).await,
                _ => return Err(error),
            }
        }
    }

    /// Commits all positions if auto-commit is on, leaves the group and discards prefetched messages. Does nothing if
    /// not subscribed. The consumer can subscribe again.
    ///
    /// # Errors
    /// The commit or the request to leave failed. A failed commit does not prevent leaving.
    pub async fn unsubscribe(&self) -> Result<()> {
        self.unsubscribe_boxed().await
    }

    #[inline(never)]
    fn unsubscribe_boxed(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let _one_at_a_time = self.membership.lock().await;
            let left = self.leave().await;
            // The end of the streams is not a lost connection while the state is leaving. So the driver must have
            // stopped before that state changes.
            if let Some(driver) = self.stop_driver() {
                let _ = driver.await;
            }
            self.shared.state.lock().unsubscribed();
            self.shared.changed.notify_waiters();
            left
        })
    }

    async fn leave(&self) -> Result<()> {
        if !self.shared.state.lock().is_ready() {
            return Ok(());
        }
        let committed = match self.shared.config.commits_automatically() {
            true => self.commit_all_sync().await,
            false => Ok(()),
        };
        self.shared.send_last_heartbeat().await;
        self.shared.state.lock().leaving();
        let gone = match self.request_topics(Vec::new()).await {
            Ok(()) => {
                let deadline = Instant::now() + LEAVE_BUDGET;
                self.shared.wait_until(deadline, |state| state.has_left().then_some(())).await;
                Ok(())
            }
            Err(error) if error.code() == Code::ConsumerNotExist => Ok(()),
            Err(error) => Err(error),
        };
        match committed {
            Err(error) if error.code() != Code::ConsumerNotExist => Err(error),
            _ => gone,
        }
    }

    /// Unsubscribes and closes the consumer. Later calls return [`Code::ConsumerClosed`], but closing again is allowed.
    ///
    /// # Errors
    /// See [`Self::unsubscribe`]. The consumer is closed even on error.
    pub async fn close(&self) -> Result<()> {
        let left = self.unsubscribe().await;
        self.shared.state.lock().close();
        self.shared.changed.notify_waiters();
        left
    }

    /// Topics of the current assignment.
    #[must_use]
    pub fn subscription(&self) -> Vec<String> {
        self.shared.state.lock().subscription()
    }

    fn start_driver(&self) {
        let mut driver = self.driver.lock();
        if driver.as_ref().is_none_or(JoinHandle::is_finished) {
            *driver = Some(tokio::spawn(driver::drive(Arc::clone(&self.shared))));
        }
    }

    /// Aborts the driver. It may still run for a moment.
    fn stop_driver(&self) -> Option<JoinHandle<()>> {
        let driver = self.driver.lock().take()?;
        driver.abort();
        Some(driver)
    }

    // -------------------------------------------------------------------------------------------------------- poll

    /// Returns the next message, or `None` if there is none within `timeout`. [`Duration::ZERO`] does not wait, and
    /// [`Duration::MAX`] waits forever. A new write wakes a waiting poll immediately.
    ///
    /// When an automatic commit is due, `poll` first starts a commit of the messages that earlier polls returned. This
    /// method is cancel safe: dropping its future loses no message.
    ///
    /// # Errors
    /// - [`Code::SubscribeFirst`] before the first `subscribe`.
    /// - [`Code::ConsumerNotExist`] after removal from the group, until the consumer subscribes again.
    /// - [`Code::ConsumerClosed`] after `close`.
    /// - An error of one vgroup or topic, such as [`Code::NoCommittedOffset`] or [`Code::NoPrivilege`]. It is reported
    ///   once, and it is safe to keep polling.
    /// - [`Code::TopicNotAssigned`], once, if one of several topics was dropped with `FORCE`. The others continue.
    pub async fn poll(&self, timeout: Duration) -> Result<Option<Message>> {
        let now = self.shared.now();
        let due = self.shared.state.lock().enter_poll(now)?;
        self.commit_automatically(due);
        let deadline = now.checked_add(timeout);
        let _waiting = Waiting::new(&self.shared);
        loop {
            let changed = self.shared.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let now = self.shared.now();
            let (step, has_pending_requests) = {
                let mut state = self.shared.state.lock();
                (state.take(now), state.has_pending_requests())
            };
            if has_pending_requests {
                self.shared.outgoing.notify_waiters();
            }
            let until = match step? {
                Step::Message(message) => return Ok(Some(*message)),
                Step::Wait { until } => until,
            };
            if deadline.is_some_and(|deadline| deadline <= now) {
                return Ok(None);
            }
            match until.into_iter().chain(deadline).min() {
                Some(wake) => {
                    // The state is checked again after a timeout too.
                    let _ = tokio::time::timeout(wake.saturating_sub(now), changed).await;
                }
                None => changed.await,
            }
        }
    }

    fn commit_automatically(&self, due: Vec<Commit>) {
        if !due.is_empty() {
            self.shared.commit_in_background(due, self.shared.config.on_auto_commit.clone());
        }
    }

    /// Whether a backlog remains or replay is delaying a message. False when the consumer is caught up or disconnected.
    #[must_use]
    pub fn is_reading(&self) -> bool {
        self.shared.state.lock().is_reading()
    }

    /// Returns the subscribed vgroups that cannot deliver messages.
    ///
    /// Either the vnode is offline because its files are damaged or missing, or its WAL is unreadable at this
    /// consumer's position. In the second case, [`seek`](Self::seek) past the damage to continue. Other vgroups are
    /// unaffected, and delivery resumes when the vgroup recovers. Each is logged once and does not make
    /// [`poll`](Self::poll) fail.
    #[must_use]
    pub fn offline(&self) -> Vec<OfflineVgroup> {
        self.shared.state.lock().offline()
    }

    /// Returns the current assignment and connection state, for example to report rebalances and reconnects.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.shared.state.lock().membership()
    }

    /// Returns a stream that polls continuously. It ends after an error that closes the consumer.
    pub fn stream(&self) -> Messages<'_> {
        let next = async move |open: bool| {
            if !open {
                return None;
            }
            loop {
                // Asking for the next message signals that the previous one is processed, so each poll may commit it.
                if let Some(result) = self.poll(STREAM_POLL).await.transpose() {
                    let open = result.is_ok() || self.state() != ConsumerState::Closed;
                    return Some((result, open));
                }
            }
        };
        futures::stream::unfold(true, next).boxed()
    }

    // ------------------------------------------------------------------------------------------------------ commit

    /// Commits [`Message::next`] as the group's offset and waits until the commit is durable.
    ///
    /// # Errors
    /// [`Code::TopicNotAssigned`] or [`Code::VgroupNotAssigned`] if the vgroup is no longer assigned to this consumer.
    /// [`Code::ConsumerMismatch`] if another member has owned it since the message was read.
    pub async fn commit_sync(&self, message: &Message) -> Result<()> {
        let commit = self.shared.state.lock().commit_message(message)?;
        self.shared.commit(commit.into_iter().collect()).await
    }

    /// Commits the positions of all assigned vgroups, covering every message returned so far.
    ///
    /// # Errors
    /// The first error from any vgroup.
    pub async fn commit_all_sync(&self) -> Result<()> {
        let commits = self.shared.state.lock().commit_all()?;
        self.shared.commit(commits).await
    }

    /// Commits `offset` as the next version for the group to read. -1 means the start of the WAL.
    ///
    /// # Errors
    /// Checked in this order: [`Code::TopicNotAssigned`], [`Code::VgroupNotAssigned`], [`Code::SnapshotMode`] while
    /// the vgroup is in its snapshot, [`Code::NeedAssignment`] before the first poll or [`Self::assignment`],
    /// [`Code::OffsetOutOfRange`].
    pub async fn commit_offset_sync(&self, topic: &str, vgroup: u32, offset: i64) -> Result<()> {
        let commit = self.shared.state.lock().commit_offset(topic, vgroup, offset)?;
        self.shared.commit(commit.into_iter().collect()).await
    }

    /// Like [`Self::commit_sync`], but returns immediately and calls `callback` once with the result. Commits in quick
    /// succession may be coalesced into the last one.
    pub fn commit_async(&self, message: &Message, callback: impl Fn(Result<()>) + Send + Sync + 'static) {
        let commit = self.shared.state.lock().commit_message(message);
        self.commit_with_callback(commit.map(|commit| commit.into_iter().collect()), Arc::new(callback));
    }

    /// Like [`Self::commit_all_sync`], but returns immediately and calls `callback` once with the result.
    pub fn commit_all_async(&self, callback: impl Fn(Result<()>) + Send + Sync + 'static) {
        let commits = self.shared.state.lock().commit_all();
        self.commit_with_callback(commits, Arc::new(callback));
    }

    /// Like [`Self::commit_offset_sync`], but returns immediately and calls `callback` once with the result.
    pub fn commit_offset_async(
        &self,
        topic: &str,
        vgroup: u32,
        offset: i64,
        callback: impl Fn(Result<()>) + Send + Sync + 'static,
    ) {
        let commit = self.shared.state.lock().commit_offset(topic, vgroup, offset);
        self.commit_with_callback(commit.map(|commit| commit.into_iter().collect()), Arc::new(callback));
    }

    fn commit_with_callback(&self, commits: Result<Vec<Commit>>, callback: CommitCallback) {
        match commits {
            Ok(commits) => self.shared.commit_in_background(commits, Some(callback)),
            Err(error) => callback(Err(error)),
        }
    }

    // ----------------------------------------------------------------------------------------------------- offsets

    /// Returns the group's committed offset for a vgroup. Asks the server only if the offset is not cached.
    ///
    /// # Errors
    /// [`Code::NoCommitted`] if there is none, [`Code::SnapshotMode`] until the end of a snapshot is committed,
    /// [`Code::TopicNotAssigned`] or [`Code::VgroupNotAssigned`].
    pub async fn committed(&self, topic: &str, vgroup: u32) -> Result<i64> {
        let key = self.shared.state.lock().key(topic, vgroup)?;
        if let Some(known) = self.shared.state.lock().committed(key) {
            return Ok(known);
        }
        let offsets = self.shared.refresh_offsets(&[key], None).await?.pop().unwrap_or_default();
        self.shared.state.lock().committed_with(key, &offsets)
    }

    /// Returns the next version that this consumer will read from a vgroup.
    ///
    /// # Errors
    /// [`Code::NeedAssignment`] before the first poll or [`Self::assignment`], [`Code::SnapshotMode`] while the vgroup is
    /// in its snapshot, [`Code::TopicNotAssigned`] or [`Code::VgroupNotAssigned`].
    pub fn position(&self, topic: &str, vgroup: u32) -> Result<i64> {
        self.shared.state.lock().position(topic, vgroup)
    }

    /// Returns the positions, by topic and vgroup, that the consumer had when it was last removed from its group.
    ///
    /// After subscribing again, [`Self::seek`] to them. Otherwise `latest` skips the rows written in between to vgroups
    /// that have no committed offset. Vgroups that were in their snapshot are left out.
    #[must_use]
    pub fn positions_at_removal(&self) -> BTreeMap<(String, u32), i64> {
        self.shared.state.lock().positions_at_removal.clone()
    }

    /// Returns the assigned vgroups of `topic` with their offsets, fetching the WAL ranges from the server. A vgroup
    /// whose vnode is offline is unassigned and appears in [`Self::offline`] instead.
    ///
    /// # Errors
    /// [`Code::TopicNotAssigned`] if the consumer is not subscribed to `topic`. In snapshot mode, [`Code::SnapshotMode`]
    /// until each vgroup that delivers a snapshot has also delivered a message from the WAL, or was sought.
    pub async fn assignment(&self, topic: &str) -> Result<Vec<VgroupAssignment>> {
        let keys = self.shared.state.lock().keys(topic)?;
        if !keys.is_empty() {
            self.shared.refresh_offsets(&keys, None).await?;
        }
        self.shared.state.lock().assignment(topic)
    }

    /// Moves the vgroup's position to `offset` and discards its prefetched messages. Does not commit. -1 means the
    /// start of the WAL. An offset before that start is valid if retention has deleted no message from there on.
    ///
    /// # Errors
    /// See [`Self::commit_offset_sync`].
    pub fn seek(&self, topic: &str, vgroup: u32, offset: i64) -> Result<()> {
        self.shared.state.lock().seek(topic, vgroup, offset)?;
        self.shared.outgoing.notify_waiters();
        Ok(())
    }

    /// Stops fetching and returning a vgroup's messages while keeping it assigned. The pause lasts until
    /// [`Self::resume`] or until the vgroup moves to another member.
    ///
    /// # Errors
    /// [`Code::TopicNotAssigned`] or [`Code::VgroupNotAssigned`].
    pub fn pause(&self, topic: &str, vgroup: u32) -> Result<()> {
        {
            let mut state = self.shared.state.lock();
            let key = state.key(topic, vgroup)?;
            state.pause(key);
        }
        self.shared.outgoing.notify_waiters();
        Ok(())
    }

    /// Resumes a paused vgroup from its position at the next poll.
    ///
    /// # Errors
    /// [`Code::TopicNotAssigned`] or [`Code::VgroupNotAssigned`].
    pub fn resume(&self, topic: &str, vgroup: u32) -> Result<()> {
        {
            let mut state = self.shared.state.lock();
            let key = state.key(topic, vgroup)?;
            state.resume(key);
        }
        self.shared.changed.notify_waiters();
        Ok(())
    }

    /// For executors: skips the rows that the rule chains of the queue with this mark wrote. Call it before subscribing.
    #[doc(hidden)]
    pub fn exclude_mark(&self, mark: u32) {
        *self.shared.excluded_mark.lock() = mark;
    }

    /// Returns the consumer's settings.
    #[must_use]
    pub fn settings(&self) -> &ConsumerSettings {
        &self.shared.config
    }
}

/// Counts a waiting poll, until it returns or its future is dropped.
struct Waiting<'a>(&'a Shared);

impl<'a> Waiting<'a> {
    fn new(shared: &'a Shared) -> Self {
        shared.state.lock().count_waiting_poll(true);
        Self(shared)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.state.lock().count_waiting_poll(false);
    }
}

/// The request for the offsets of `keys`.
fn offsets_request(group: &str, keys: &[Key], since_ns: Option<i64>) -> v1::OffsetsRequest {
    let of = keys.iter().map(|key| v1::TopicVgroup { topic: key.topic, vgroup: key.vgroup }).collect();
    v1::OffsetsRequest { group: group.to_owned(), of, since_ns }
}

impl Shared {
    #[inline(never)]
    fn fetch_offsets<'a>(
        &'a self,
        keys: &'a [Key],
        since_ns: Option<i64>,
    ) -> BoxFuture<'a, Result<Vec<v1::Offsets>>> {
        Box::pin(async move {
            let request = offsets_request(&self.config.group, keys, since_ns);
            let offsets = self.retrying(|| self.service.offsets(request.clone())).await?.offsets;
            if offsets.len() != keys.len() {
                return Err(Error::with(
                    Code::InvalidMessage,
                    "the response has the wrong number of offsets",
                ));
            }
            Ok(offsets)
        })
    }

    /// Fetches the offsets of `keys`, and records them in the state.
    async fn refresh_offsets(&self, keys: &[Key], since_ns: Option<i64>) -> Result<Vec<v1::Offsets>> {
        let offsets = self.fetch_offsets(keys, since_ns).await?;
        let mut state = self.state.lock();
        for (key, offsets) in keys.iter().zip(&offsets) {
            state.record_offsets(*key, offsets);
        }
        Ok(offsets)
    }
}
