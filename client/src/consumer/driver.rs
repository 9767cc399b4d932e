//! The async shell around a consumer's state: one task that keeps the streams to the server open and serves them.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use proto::subscription::SubscriptionService;
use proto::v1;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::background::Background;
use super::hand_over::Release;
use super::offsets::Commit;
use super::settings::ConsumerSettings;
use super::state::{Outgoing, Request, State};
use super::unavailable::OfflineVgroup;
use super::wire::{self, Decoded, Decoder};
use crate::retry::{RetryPolicy, cost_of_outage, is_transient};

/// Heartbeats start at multiples of this since 1970. The consumers of all processes then send together, and a server
/// with a thousand of them wakes up once for a few dozen.
const HEARTBEAT_ALIGNMENT: Duration = Duration::from_millis(100);

/// The data that a consumer's methods and its driver share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) service: Arc<dyn SubscriptionService>,
    pub(super) retry: RetryPolicy,
    pub(super) consumer: u64,
    pub(super) config: ConsumerSettings,
    pub(super) excluded_mark: Mutex<u32>,
    pub(super) started: Instant,
    pub(super) state: Mutex<State>,
    /// Notified when an event arrives or the state changes.
    pub(super) changed: Notify,
    /// Notified when there may be requests to send.
    pub(super) outgoing: Notify,
    pub(super) background: Background,
}

/// Why a session with the server ended.
enum SessionEnd {
    /// The connection broke, and the consumer may reconnect.
    Transient(Error),
    /// The coordinator has removed the consumer, or rejects it.
    Fatal(Error),
}

impl SessionEnd {
    fn of(error: Error) -> Self {
        let is_transient = matches!(error.code(), Code::Internal | Code::Terminated | Code::InvalidMessage);
        if is_transient || error.may_retry() { Self::Transient(error) } else { Self::Fatal(error) }
    }

    fn ended(what: &str) -> Self {
        Self::Transient(Error::with(Code::Unreachable, what))
    }
}

/// Keeps the consumer connected until it is removed from its group. Unsubscribe, close and drop abort it.
pub(super) async fn drive(shared: Arc<Shared>) {
    let mut backoff = shared.retry.backoff(shared.consumer);
    let mut is_subscribed = true;
    loop {
        let mut reached = false;
        let end = session(&shared, is_subscribed, &mut reached).await;
        if reached {
            backoff.reset();
        }
        is_subscribed = false;
        let Some(error) = shared.end_session(end) else { return };
        let pause = backoff.next_pause();
        // A relay has no connection to lose: its streams end at shutdown or with its session.
        if shared.state.lock().relay_host.is_none() {
            // It has its own log target, so that a program that reports this itself can mute it.
            tracing::warn!(target: "client::connection", group = shared.config.group, %error, ?pause, "consumer lost its connection");
        }
        tokio::time::sleep(pause).await;
    }
}

/// Runs one session, from resubscribing until the first stream ends. Sets `reached` once the server has answered.
async fn session(shared: &Arc<Shared>, is_subscribed: bool, reached: &mut bool) -> SessionEnd {
    let mut missing_topic = None;
    if !is_subscribed {
        let topics = shared.state.lock().requested();
        match shared.service.subscribe(shared.subscription(topics)).await {
            Ok(()) => {}
            // If the consumer is still a member, its assignment tells which topic was dropped meanwhile.
            Err(error) if error.code() == Code::TopicNotExist => missing_topic = Some(error),
            Err(error) => return SessionEnd::of(error),
        }
    }
    let request = v1::WatchAssignmentRequest { consumer: shared.consumer };
    let watch = match shared.service.watch_assignment(request).await {
        Ok(watch) => watch,
        Err(error) if error.code() == Code::ConsumerNotExist => {
            return SessionEnd::of(missing_topic.unwrap_or(error));
        }
        Err(error) => return SessionEnd::of(error),
    };
    let number = shared.state.lock().connected();
    let consume = match shared.service.consume(requests(Arc::clone(shared), number).boxed()).await {
        Ok(consume) => consume,
        Err(error) => return SessionEnd::of(error),
    };
    *reached = true;
    shared.state.lock().session_established();
    tokio::select! {
        biased;
        end = watch_assignment(shared, watch) => end,
        end = receive(shared, consume) => end,
        never = send_heartbeats(shared) => match never {},
        never = hand_over(shared) => match never {},
    }
}

/// The requests of the consume stream: the open request, then those of the state until another session begins.
fn requests(shared: Arc<Shared>, number: u64) -> impl Stream<Item = v1::ConsumeRequest> + Send + 'static {
    let settings = shared.state.lock().settings.clone();
    let open = wire::open(shared.consumer, &shared.config, &settings, *shared.excluded_mark.lock());
    futures::stream::unfold((Some(open), shared), move |(open, shared)| async move {
        if let Some(open) = open {
            return Some((open, (None, shared)));
        }
        let request = shared.next_request(number).await?;
        Some((wire::to_wire(request, shared.config.auto_offset_reset), (None, shared)))
    })
}

async fn watch_assignment(
    shared: &Shared,
    mut watch: BoxStream<'static, Result<v1::Assignment>>,
) -> SessionEnd {
    loop {
        match watch.try_next().await {
            Ok(Some(assignment)) => {
                let applied = shared.state.lock().assign(assignment);
                match applied {
                    Ok(offline) => offline.iter().for_each(log_offline),
                    Err(error) => return SessionEnd::Transient(error),
                }
                shared.changed.notify_waiters();
                shared.outgoing.notify_waiters();
            }
            Ok(None) => return SessionEnd::ended("the assignment stream ended"),
            Err(error) => return SessionEnd::of(error),
        }
    }
}

/// It has its own log target, so that a program that reports this itself can mute it.
fn log_offline(offline: &OfflineVgroup) {
    let OfflineVgroup { topic, vgroup, error } = offline;
    tracing::warn!(target: "client::offline", topic, vgroup, %error, "vgroup is offline and delivers no messages");
}

/// Releases revoked vgroups once the application has processed their messages.
async fn hand_over(shared: &Arc<Shared>) -> Infallible {
    loop {
        let outgoing = shared.outgoing.notified();
        tokio::pin!(outgoing);
        outgoing.as_mut().enable();
        let release = shared.state.lock().next_release();
        match release {
            // In its own task, so that the end of the session cannot cancel the commit halfway.
            Some(release) => drop(tokio::spawn({
                let shared = Arc::clone(shared);
                async move { shared.release(release).await }
            })),
            None => outgoing.await,
        }
    }
}

async fn receive(
    shared: &Shared,
    mut consume: BoxStream<'static, Result<v1::ConsumeResponse>>,
) -> SessionEnd {
    let mut decoder = Decoder::default();
    loop {
        let response = match consume.try_next().await {
            Ok(Some(response)) => response,
            Ok(None) => return SessionEnd::ended("the message stream ended"),
            Err(error) => return SessionEnd::of(error),
        };
        match decoder.decode(response) {
            Ok(None) => {}
            Ok(Some(Decoded::Denied(topics))) => {
                shared.state.lock().denied(&topics);
                shared.changed.notify_waiters();
                shared.outgoing.notify_waiters();
            }
            Ok(Some(Decoded::Vgroup(incoming))) => {
                let now = shared.now();
                let (unreadable, has_pending_requests) = {
                    let mut state = shared.state.lock();
                    let unreadable = state.received(incoming.key, incoming.generation, incoming.event, now);
                    (unreadable, state.has_pending_requests())
                };
                unreadable.iter().for_each(log_offline);
                shared.changed.notify_waiters();
                if has_pending_requests {
                    shared.outgoing.notify_waiters();
                }
            }
            Err(error) => return SessionEnd::Transient(error),
        }
    }
}

/// Heartbeats use the consume stream, and the server answers only when something has changed, so a thousand idle
/// consumers cost it little. The transport detects a dead server.
async fn send_heartbeats(shared: &Shared) -> Infallible {
    let first = Instant::now() + until_heartbeat(since_epoch());
    let mut ticks = tokio::time::interval_at(first, shared.config.heartbeat_interval());
    // With `Delay`, late ticks would add up and lose the alignment with other consumers.
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        shared.state.lock().queue_heartbeat(shared.consumer);
        shared.outgoing.notify_waiters();
    }
}

/// The time until the next aligned heartbeat. `now` counts from 1970.
fn until_heartbeat(now: Duration) -> Duration {
    let into = now.as_nanos() % HEARTBEAT_ALIGNMENT.as_nanos();
    HEARTBEAT_ALIGNMENT.saturating_sub(Duration::from_nanos(u64::try_from(into).unwrap_or(0)))
}

#[expect(clippy::disallowed_methods, reason = "only the wall clock is shared between processes")]
fn since_epoch() -> Duration {
    // A clock before 1970 only loses the alignment.
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
}

impl Shared {
    /// The time since the consumer was created, which is the clock of its state.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Records the end of a session. Returns its cause if the consumer should reconnect.
    fn end_session(&self, end: SessionEnd) -> Option<Error> {
        let mut state = self.state.lock();
        state.disconnected();
        match end {
            // The streams end in any order when the consumer leaves its group.
            SessionEnd::Transient(error) if self.config.reconnect && !state.is_leaving() => {
                state.session_failed(&error);
                Some(error)
            }
            SessionEnd::Transient(error) | SessionEnd::Fatal(error) => {
                state.removed(&error);
                self.changed.notify_waiters();
                None
            }
        }
    }

    /// Waits for the next request of session `number`. Returns `None` once that session has ended.
    async fn next_request(&self, number: u64) -> Option<Request> {
        loop {
            let outgoing = self.outgoing.notified();
            tokio::pin!(outgoing);
            outgoing.as_mut().enable();
            match self.state.lock().next_request(number) {
                Outgoing::Request(request) => return Some(request),
                Outgoing::Ended => return None,
                Outgoing::Nothing => {}
            }
            outgoing.await;
        }
    }

    /// Waits until `check` returns a value for the state, or until `deadline`.
    pub(super) async fn wait_until<T>(
        &self,
        deadline: Instant,
        check: impl Fn(&State) -> Option<T>,
    ) -> Option<T> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if let Some(found) = check(&self.state.lock()) {
                return Some(found);
            }
            tokio::time::timeout_at(deadline, changed).await.ok()?;
        }
    }

    pub(super) fn subscription(&self, topics: Vec<String>) -> v1::SubscribeRequest {
        let (relay_host, commits_start) = {
            let state = self.state.lock();
            (state.relay_host.clone(), state.settings.commits_start)
        };
        wire::subscription(
            self.consumer,
            &self.config,
            commits_start,
            topics,
            relay_host.unwrap_or_else(host_name),
        )
    }

    /// Repeats an idempotent call while no server or no leader is reachable, as far as the retry policy allows.
    pub(super) async fn retrying<T, F: Future<Output = Result<T>>>(&self, call: impl Fn() -> F) -> Result<T> {
        let mut failed = 0_u32;
        loop {
            let started = Instant::now();
            let result = call().await;
            failed = failed.saturating_add(cost_of_outage(started.elapsed()));
            let pause = match (result, self.retry.jittered_pause_after(failed, self.consumer)) {
                (Err(error), Some(pause)) if is_transient(&error) => pause,
                (result, _) => return result,
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Sends the complete set of topics to the coordinator. The request is idempotent.
    pub(super) async fn request_topics(&self, topics: Vec<String>) -> Result<()> {
        let message = self.subscription(topics);
        self.retrying(|| self.service.subscribe(message.clone())).await
    }

    /// Sends a last heartbeat, so that SHOW SUBSCRIPTIONS has this consumer's final progress. A failure is harmless.
    pub(super) async fn send_last_heartbeat(&self) {
        let message = self.state.lock().heartbeat(self.consumer);
        if let Err(error) = self.service.heartbeat(message).await {
            tracing::debug!(%error, "last heartbeat failed");
        }
    }

    /// Commits the processed messages of revoked vgroups, then releases them to their next owner. If the commit fails,
    /// that owner gets some messages again. If the release fails, it waits a little longer.
    async fn release(&self, release: Release) {
        let Release { topic, hand_over, commits } = release;
        if !commits.is_empty() {
            let done = self.commit(commits).await;
            if let Err(error) = &done {
                tracing::info!(group = self.config.group, %error, "cannot commit revoked vgroups");
            }
            if let Some(callback) = &self.config.on_auto_commit {
                callback(done);
            }
        }
        let message = v1::ReleaseRequest { consumer: self.consumer, topic, hand_over };
        if let Err(error) = self.service.release(message).await {
            tracing::debug!(%error, "cannot release revoked vgroups");
        }
    }

    /// Sends commits and records their results. Returns the first error.
    pub(super) async fn commit(&self, commits: Vec<Commit>) -> Result<()> {
        let results = self.request_commits(&commits).await;
        self.record_commit_results(commits.iter().zip(results.iter().cloned()));
        results.into_iter().collect()
    }

    /// Sends commits, and returns a result for each.
    #[inline(never)]
    pub(super) fn request_commits<'a>(&'a self, commits: &'a [Commit]) -> BoxFuture<'a, Vec<Result<()>>> {
        Box::pin(async move {
            if commits.is_empty() {
                return Vec::new();
            }
            let message = wire::commits(self.consumer, &self.config, commits);
            // Sequence numbers make repeating safe: an older commit changes nothing.
            let answer = self.retrying(|| self.service.commit(message.clone()));
            let answer = answer.await.and_then(|answer| match answer.results.len() == commits.len() {
                true => Ok(answer.results),
                false => Err(Error::with(Code::InvalidMessage, "the commit response is incomplete")),
            });
            match answer {
                Ok(results) => results
                    .into_iter()
                    .map(|result| result.error.map_or(Ok(()), |e| Err(proto::status::from_detail(e))))
                    .collect(),
                Err(error) => commits.iter().map(|_| Err(error.clone())).collect(),
            }
        })
    }

    /// Records the results of commits in the state.
    pub(super) fn record_commit_results<'a>(&self, commits: impl Iterator<Item = (&'a Commit, Result<()>)>) {
        let mut state = self.state.lock();
        for (commit, result) in commits {
            state.commit_done(commit, &result);
        }
        // A hand-over may have waited for this.
        if state.has_pending_requests() {
            drop(state);
            self.outgoing.notify_waiters();
        }
    }
}

/// Name of this machine, for SHOW CONSUMERS.
fn host_name() -> String {
    let named = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let named = named.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    named.or_else(|| std::env::var("HOSTNAME").ok()).unwrap_or_else(|| "localhost".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_aligned() {
        for now_ns in [0, 1, 99_999_999, 100_000_000, 1_766_192_400_123_456_789] {
            let now = Duration::from_nanos(now_ns);
            let wait = until_heartbeat(now);
            assert!(wait > Duration::ZERO && wait <= HEARTBEAT_ALIGNMENT, "{now_ns}");
            assert_eq!((now + wait).as_nanos() % HEARTBEAT_ALIGNMENT.as_nanos(), 0, "{now_ns}");
        }
    }
}
