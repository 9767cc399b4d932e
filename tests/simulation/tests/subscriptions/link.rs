//! The network between one consumer and the server, as a [`SubscriptionService`].
//!
//! Requests and answers are delayed, reordered and lost, and a request may arrive a second time, seconds later. A
//! stream keeps its order, and loses what is in flight when the connection breaks.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use model::{Code, Error, Result};
use parking_lot::Mutex;
use proto::subscription::SubscriptionService;
use proto::v1;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_stream::wrappers::ReceiverStream;

use crate::planted::{Requests, Responses};
use crate::schema::Member;
use crate::tap::{Assignments, Tap};
use crate::world::World;

const DELAY_MS_MAX: u64 = 4;
/// For a slow message, and for the second copy of a request.
const LONG_DELAY_MS_MAX: u64 = 3_000;
const SLOW_ONE_IN: u32 = 60;
const LOST_ONE_IN: u32 = 40;
const REPEATED_ONE_IN: u32 = 8;
/// More than a stream ever has in flight, so that the tap sees each message as soon as the engine sends it.
const IN_FLIGHT_MAX: usize = 1 << 16;

#[derive(Clone)]
pub struct Link {
    world: Arc<World>,
    member: Member,
    random: Arc<Mutex<ChaCha8Rng>>,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    /// The number of the current connection.
    connection: u64,
    is_frozen: bool,
}

impl Link {
    pub fn new(world: &Arc<World>, member: Member, random: ChaCha8Rng) -> Self {
        let (random, state) = (Arc::new(Mutex::new(random)), watch::Sender::new(State::default()));
        Self { world: Arc::clone(world), member, random, state }
    }

    /// Breaks the connection. Both ends notice at once.
    pub fn cut(&self) {
        self.state.send_modify(|state| state.connection += 1);
    }

    /// A frozen link holds everything back, and neither end notices.
    pub fn set_frozen(&self, is_frozen: bool) {
        self.state.send_modify(|state| state.is_frozen = is_frozen);
    }

    async fn until(&self, condition: impl FnMut(&State) -> bool) {
        // The sender lives as long as `self`.
        self.state.subscribe().wait_for(condition).await.map(drop).unwrap();
    }

    async fn until_thawed(&self) {
        self.until(|state| !state.is_frozen).await;
    }

    fn happens(&self, one_in: u32) -> bool {
        !self.world.is_calm() && self.random.lock().random_ratio(1, one_in)
    }

    /// Never zero, so that the paused time advances between a request and its answer.
    fn draw_delay(&self, ms_max: u64) -> Duration {
        Duration::from_millis(self.random.lock().random_range(1..=ms_max))
    }

    fn delay(&self) -> Duration {
        self.draw_delay(if self.happens(SLOW_ONE_IN) { LONG_DELAY_MS_MAX } else { DELAY_MS_MAX })
    }

    /// Carries a request or an answer.
    async fn cross(&self) -> Result<()> {
        sleep(self.delay()).await;
        self.until_thawed().await;
        if self.happens(LOST_ONE_IN) { Err(Error::of(Code::Unreachable)) } else { Ok(()) }
    }

    async fn arrive<T>(self, due: Instant, item: T) -> T {
        sleep_until(due).await;
        self.until_thawed().await;
        item
    }

    async fn connect(&self) -> Result<Connection> {
        self.until_thawed().await;
        let server = self.world.server.lock().clone().ok_or_else(|| Error::of(Code::Unreachable))?;
        let tap = Tap { world: Arc::clone(&self.world), server, member: self.member };
        let number = self.state.borrow().connection;
        Ok(Connection { link: self.clone(), tap, number })
    }

    /// A call without streams.
    async fn call<Q, T, F>(&self, serve: fn(Tap, Q) -> F, request: Q) -> Result<T>
    where
        Q: Clone,
        F: Future<Output = Result<T>> + Send + 'static,
        T: Send + 'static,
    {
        let connection = self.connect().await?;
        if self.happens(REPEATED_ONE_IN) {
            let (server, delay) = (Arc::clone(&connection.tap.server), self.draw_delay(LONG_DELAY_MS_MAX));
            let copy = serve(connection.tap.clone(), request.clone());
            tokio::spawn(async move {
                sleep(delay).await;
                tokio::select! {
                    biased;
                    () = server.disconnected() => {}
                    _ = copy => {}
                }
            });
        }
        let serving = serve(connection.tap.clone(), request);
        connection.exchange(serving).await
    }

    /// Shows the oracle each assignment at the instant at which the SDK applies it.
    fn note_assignments(&self, assignments: Assignments) -> Assignments {
        let (world, member) = (Arc::clone(&self.world), self.member);
        let note = move |assignment: &Result<v1::Assignment>| {
            let Ok(assignment) = assignment else { return };
            let mut tokens = Vec::new();
            for topic in &assignment.topics {
                tokens.extend(
                    topic.vgroups.iter().map(|it| (member.partition(&topic.name, it.vgroup), it.epoch)),
                );
            }
            let shown =
                Vec::from_iter(tokens.iter().map(|(partition, epoch)| format!("{partition} epoch {epoch}")));
            world.note(format!("{member} is assigned {shown:?}"));
            world.oracle.lock().note_assignment(member, &tokens);
        };
        assignments.inspect(note).boxed()
    }
}

#[async_trait]
impl SubscriptionService for Link {
    async fn subscribe(&self, request: v1::SubscribeRequest) -> Result<()> {
        self.call(Tap::subscribe, request).await
    }

    async fn heartbeat(&self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse> {
        self.call(Tap::heartbeat, request).await
    }

    async fn watch_assignment(&self, request: v1::WatchAssignmentRequest) -> Result<Assignments> {
        let connection = self.connect().await?;
        let assignments = connection.open(connection.tap.clone().watch_assignment(request)).await?;
        Ok(self.note_assignments(assignments))
    }

    async fn consume(&self, requests: Requests) -> Result<Responses> {
        let connection = self.connect().await?;
        let requests = connection.carry(requests);
        connection.open(connection.tap.clone().consume(requests)).await
    }

    async fn commit(&self, request: v1::CommitRequest) -> Result<v1::CommitResponse> {
        self.call(Tap::commit, request).await
    }

    async fn release(&self, request: v1::ReleaseRequest) -> Result<()> {
        self.call(Tap::release, request).await
    }

    async fn offsets(&self, request: v1::OffsetsRequest) -> Result<v1::OffsetsResponse> {
        self.call(Tap::offsets, request).await
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Link").field(&self.member).finish()
    }
}

/// Lasts until the link is cut or the server stops.
#[derive(Clone)]
struct Connection {
    link: Link,
    tap: Tap,
    number: u64,
}

impl Connection {
    async fn broken(&self) {
        let number = self.number;
        tokio::select! {
            biased;
            () = self.tap.server.disconnected() => {}
            () = self.link.until(move |state| state.connection != number) => {}
        }
    }

    /// Carries a request, awaits `serving`, and carries its answer back. A break cancels the call, as it does in gRPC.
    async fn exchange<T>(&self, serving: impl Future<Output = Result<T>>) -> Result<T> {
        let round_trip = async {
            self.link.cross().await?;
            let answer = serving.await;
            self.link.cross().await?;
            answer
        };
        tokio::select! {
            biased;
            () = self.broken() => Err(Error::of(Code::Unreachable)),
            answer = round_trip => answer,
        }
    }

    /// As [`Self::exchange`], for a call that answers with a stream.
    fn open<T: Send + 'static>(
        &self,
        opening: impl Future<Output = Result<BoxStream<'static, T>>> + Send + 'static,
    ) -> BoxFuture<'_, Result<BoxStream<'static, T>>> {
        Box::pin(self.exchange(opening.map_ok(|stream| self.carry(stream)).boxed()))
    }

    /// Carries a stream in either direction.
    fn carry<T: Send + 'static>(&self, mut source: BoxStream<'static, T>) -> BoxStream<'static, T> {
        let (sender, in_flight) = mpsc::channel(IN_FLIGHT_MAX);
        let connection = self.clone();
        tokio::spawn(async move {
            let send_all = async {
                while let Some(item) = source.next().await {
                    if sender.send((Instant::now() + connection.link.delay(), item)).await.is_err() {
                        break;
                    }
                }
            };
            tokio::select! {
                biased;
                () = connection.broken() => {}
                () = sender.closed() => {}
                () = send_all => {}
            }
        });
        let (link, connection) = (self.link.clone(), self.clone());
        let arrive = move |(due, item): (Instant, T)| link.clone().arrive(due, item);
        ReceiverStream::new(in_flight)
            .then(arrive)
            .take_until(async move { connection.broken().await })
            .boxed()
    }
}
