//! The thin shell around a consumer's state: one task that keeps the streams to the server open and pumps them.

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
use super::hand_over::{OfflineVgroup, Release};
use super::offsets::Commit;
use super::settings::ConsumerSettings;
use super::state::{Outgoing, Request, State};
use super::wire::{self, Decoder, News};
use crate::retry::{RetryPolicy, cost_of_outage, is_transient};

/// Heartbeats start at multiples of this since 1970: the consumers of all processes beat together, and a server that has a
/// thousand of them wakes up for a few dozen at a time.
const BEATS_TOGETHER: Duration = Duration::from_millis(100);

/// What a consumer's calls and its driver share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) service: Arc<dyn SubscriptionService>,
    pub(super) retry: RetryPolicy,
    pub(super) consumer: u64,
    pub(super) config: ConsumerSettings,
    pub(super) excluded_mark: Mutex<u32>,
    pub(super) started: Instant,
    pub(super) state: Mutex<State>,
    /// Something arrived, or the state is another.
    pub(super) changed: Notify,
    /// There may be requests to send.
    pub(super) outgoing: Notify,
    pub(super) background: Background,
}

/// Why a session with the server ended.
enum End {
    /// The connection broke: open another.
    Broken(Error),
    /// The coordinator does not know the consumer any more, or refuses it.
    Gone(Error),
}

impl End {
    fn of(error: Error) -> Self {
        let is_transient = matches!(error.code(), Code::Internal | Code::Terminated | Code::InvalidMessage);
        if is_transient || error.may_retry() { Self::Broken(error) } else { Self::Gone(error) }
    }

    fn ended(what: &str) -> Self {
        Self::Broken(Error::with(Code::Unreachable, what))
    }
}

/// Keeps the consumer connected until the group forgets it; aborted by unsubscribe, close and drop.
pub(super) async fn drive(shared: Arc<Shared>) {
    let mut backoff = shared.retry.backoff(shared.consumer);
    let mut known = true;
    loop {
        let mut reached = false;
        let end = session(&shared, known, &mut reached).await;
        if reached {
            backoff.reset();
        }
        known = false;
        let Some(error) = shared.end_session(end) else { return };
        let pause = backoff.next_pause();
        // A relay has no connection to lose: its streams end at shutdown or with its session.
        if shared.state.lock().relay_host.is_none() {
            // A target of its own: a program that tells its users by itself mutes it.
            tracing::warn!(target: "client::connection", group = shared.config.group, %error, ?pause, "consumer lost its connection");
        }
        tokio::time::sleep(pause).await;
    }
}

/// One session: from (re)subscribing to the first stream that ends. `reached` is set once the server has answered.
async fn session(shared: &Arc<Shared>, known: bool, reached: &mut bool) -> End {
    if !known {
        let topics = shared.state.lock().requested();
        if let Err(error) = shared.service.subscribe(shared.subscription(topics)).await {
            return End::of(error);
        }
    }
    let request = v1::WatchAssignmentRequest { consumer: shared.consumer };
    let watch = match shared.service.watch_assignment(request).await {
        Ok(watch) => watch,
        Err(error) => return End::of(error),
    };
    let number = shared.state.lock().connected();
    let consume = match shared.service.consume(requests(Arc::clone(shared), number).boxed()).await {
        Ok(consume) => consume,
        Err(error) => return End::of(error),
    };
    *reached = true;
    shared.state.lock().reached();
    tokio::select! {
        biased;
        end = watch_assignment(shared, watch) => end,
        end = receive(shared, consume) => end,
        never = beat(shared) => match never {},
        never = hand_over(shared) => match never {},
    }
}

/// What goes up the consume stream: the opening, then the state's requests as they come, until another session begins.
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

async fn watch_assignment(shared: &Shared, mut watch: BoxStream<'static, Result<v1::Assignment>>) -> End {
    loop {
        match watch.try_next().await {
            Ok(Some(assignment)) => {
                let applied = shared.state.lock().assign(assignment);
                match applied {
                    Ok(offline) => offline.iter().for_each(tell_offline),
                    Err(error) if error.code() == Code::NotSupported => return End::Gone(error),
                    Err(error) => return End::Broken(error),
                }
                shared.changed.notify_waiters();
                shared.outgoing.notify_waiters();
            }
            Ok(None) => return End::ended("the assignment stream ended"),
            Err(error) => return End::of(error),
        }
    }
}

/// A target of its own: a program that tells its users by itself mutes it.
fn tell_offline(offline: &OfflineVgroup) {
    let OfflineVgroup { topic, vgroup, error } = offline;
    tracing::warn!(target: "client::offline", topic, vgroup, %error, "vgroup is offline and delivers no messages");
}

/// Gives up what hand-overs take, each once the application is done with it.
async fn hand_over(shared: &Arc<Shared>) -> Infallible {
    loop {
        let outgoing = shared.outgoing.notified();
        tokio::pin!(outgoing);
        outgoing.as_mut().enable();
        let release = shared.state.lock().next_release();
        match release {
            // By itself: a session that ends meanwhile must not leave a commit half done.
            Some(release) => drop(tokio::spawn({
                let shared = Arc::clone(shared);
                async move { shared.release(release).await }
            })),
            None => outgoing.await,
        }
    }
}

async fn receive(shared: &Shared, mut consume: BoxStream<'static, Result<v1::ConsumeResponse>>) -> End {
    let mut decoder = Decoder::default();
    loop {
        let response = match consume.try_next().await {
            Ok(Some(response)) => response,
            Ok(None) => return End::ended("the message stream ended"),
            Err(error) => return End::of(error),
        };
        match decoder.decode(response) {
            Ok(None) => {}
            Ok(Some(News::Denied(topics))) => {
                shared.state.lock().denied(&topics);
                shared.changed.notify_waiters();
                shared.outgoing.notify_waiters();
            }
            Ok(Some(News::Vgroup(incoming))) => {
                let now = shared.now();
                let (broken, has_errands) = {
                    let mut state = shared.state.lock();
                    let broken = state.received(incoming.key, incoming.generation, incoming.event, now);
                    (broken, state.has_errands())
                };
                broken.iter().for_each(tell_offline);
                shared.changed.notify_waiters();
                if has_errands {
                    shared.outgoing.notify_waiters();
                }
            }
            Err(error) => return End::Broken(error),
        }
    }
}

/// Heartbeats travel on the stream that is open anyway, and only news come back: a thousand idle consumers cost a server
/// little. That it is there at all the transport finds out.
async fn beat(shared: &Shared) -> Infallible {
    let first = Instant::now() + until_beat(since_epoch());
    let mut ticks = tokio::time::interval_at(first, shared.config.heartbeat_interval());
    // Not `Delay`: who is a little late each time would fall out of step with the others.
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        shared.state.lock().beat(shared.consumer);
        shared.outgoing.notify_waiters();
    }
}

/// How long until heartbeats are sent, at `now` since 1970.
fn until_beat(now: Duration) -> Duration {
    let into = now.as_nanos() % BEATS_TOGETHER.as_nanos();
    BEATS_TOGETHER.saturating_sub(Duration::from_nanos(u64::try_from(into).unwrap_or(0)))
}

#[expect(clippy::disallowed_methods, reason = "what the consumers of several processes have in common")]
fn since_epoch() -> Duration {
    // Before 1970 nobody is in step, and nothing depends on it.
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
}

impl Shared {
    /// Time since the consumer was made: what its state counts in.
    pub(super) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Tells the state that a session ended. `None` where there shall be no other, else why.
    fn end_session(&self, end: End) -> Option<Error> {
        let mut state = self.state.lock();
        state.disconnected();
        match end {
            // Streams end in any order when the coordinator lets a consumer go.
            End::Broken(error) if self.config.reconnect && !state.is_leaving() => {
                state.lost(&error);
                Some(error)
            }
            End::Broken(error) | End::Gone(error) => {
                state.gone(&error);
                self.changed.notify_waiters();
                None
            }
        }
    }

    /// The next request for session `number`, when there is one; `None` once that is over.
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

    /// What `look` finds in the state, now or after a change, up to `deadline`.
    pub(super) async fn wait_until<T>(
        &self,
        deadline: Instant,
        look: impl Fn(&State) -> Option<T>,
    ) -> Option<T> {
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            if let Some(found) = look(&self.state.lock()) {
                return Some(found);
            }
            tokio::time::timeout_at(deadline, changed).await.ok()?;
        }
    }

    fn subscription(&self, topics: Vec<String>) -> v1::SubscribeRequest {
        let relay_host = self.state.lock().relay_host.clone();
        wire::subscription(self.consumer, &self.config, topics, relay_host.unwrap_or_else(host_name))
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

    /// Tells the coordinator the whole set of topics; the same request twice does no harm.
    pub(super) async fn request_topics(&self, topics: Vec<String>) -> Result<()> {
        let message = self.subscription(topics);
        self.retrying(|| self.service.subscribe(message.clone())).await
    }

    /// A last heartbeat, so that what SHOW SUBSCRIPTIONS keeps of this consumer is final. Nothing depends on it.
    pub(super) async fn report(&self) {
        let message = self.state.lock().heartbeat(self.consumer);
        if let Err(error) = self.service.heartbeat(message).await {
            tracing::debug!(%error, "last heartbeat failed");
        }
    }

    /// Commits what was handled of revoked vgroups, then lets their next owner have them. Should either fail, the next
    /// owner waits a little longer, or delivers some of it again.
    async fn release(&self, release: Release) {
        let Release { topic, hand_over, commits } = release;
        if !commits.is_empty() {
            let done = self.commit(commits).await;
            if let Err(error) = &done {
                tracing::info!(group = self.config.group, %error, "cannot commit revoked vgroups");
            }
            if let Some(told) = &self.config.on_auto_commit {
                told(done);
            }
        }
        let message = v1::ReleaseRequest { consumer: self.consumer, topic, hand_over };
        if let Err(error) = self.service.release(message).await {
            tracing::debug!(%error, "cannot release revoked vgroups");
        }
    }

    /// Sends commits and takes the answers in; the first error of any.
    pub(super) async fn commit(&self, commits: Vec<Commit>) -> Result<()> {
        let results = self.store(&commits).await;
        self.stored(commits.iter().zip(results.iter().cloned()));
        results.into_iter().collect()
    }

    /// Sends commits; an answer for each.
    #[inline(never)]
    pub(super) fn store<'a>(&'a self, commits: &'a [Commit]) -> BoxFuture<'a, Vec<Result<()>>> {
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

    /// Takes in what became of commits.
    pub(super) fn stored<'a>(&self, commits: impl Iterator<Item = (&'a Commit, Result<()>)>) {
        let mut state = self.state.lock();
        for (commit, result) in commits {
            state.commit_done(commit, &result);
        }
        drop(state);
        // A hand-over may have waited for this.
        self.outgoing.notify_waiters();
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
    fn heartbeats_fall_together() {
        for now_ns in [0, 1, 99_999_999, 100_000_000, 1_766_192_400_123_456_789] {
            let now = Duration::from_nanos(now_ns);
            let wait = until_beat(now);
            assert!(wait > Duration::ZERO && wait <= BEATS_TOGETHER, "{now_ns}");
            assert_eq!((now + wait).as_nanos() % BEATS_TOGETHER.as_nanos(), 0, "{now_ns}");
        }
    }
}
