//! An application with the SDK's consumer. It polls, processes and commits, and subscribes again whenever it lacks the
//! topics that it wants.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::{AutoOffsetReset, Consumer, ConsumerSettings, ConsumerState, Message};
use model::Result;
use parking_lot::Mutex;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::common::runtime::fork;
use crate::common::service::versions_and_numbers;
use crate::link::Link;
use crate::oracle::{MAX_POLL_INTERVAL_MS, SESSION_TIMEOUT_MS};
use crate::schema::{EARLY, MANUAL, Member};
use crate::world::World;

const POLL_TIMEOUT: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(200);
const PROCESSING_MS_MAX: u64 = 200;

pub type Topics = BTreeSet<String>;

/// What an application without auto-commit commits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Commits {
    /// Some messages, and all its positions when a poll returns nothing.
    #[default]
    Positions,
    /// Some messages, and so nothing in a quiet vgroup.
    Messages,
    Nothing,
}

/// How an application behaves until the faults end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Habits {
    pub commits: Commits,
    pub first_poll_after: Duration,
}

pub struct Application {
    pub member: Member,
    pub link: Link,
    pub consumer: Arc<Consumer>,
    orders: Arc<Mutex<Orders>>,
    task: JoinHandle<()>,
}

struct Orders {
    /// Without any, the application closes its consumer and ends.
    topics: Topics,
    is_stalled: bool,
    /// It ends as the consumer of a WebSocket client that is gone.
    is_abandoned: bool,
}

impl Application {
    pub fn start(
        world: &Arc<World>,
        member: Member,
        topics: Topics,
        habits: Habits,
        mut random: ChaCha8Rng,
    ) -> Result<Self> {
        let link = Link::new(world, member, fork(&mut random));
        let consumer = Arc::new(Consumer::in_process(Arc::new(link.clone()), settings(member, &mut random))?);
        let has_auto_commit = consumer.settings().enable_auto_commit;
        world.note(format!("{member} starts with auto-commit {has_auto_commit} and {habits:?}"));
        let orders = Arc::new(Mutex::new(Orders { topics, is_stalled: false, is_abandoned: false }));
        let worker = Worker {
            world: Arc::clone(world),
            member,
            consumer: Arc::clone(&consumer),
            orders: Arc::clone(&orders),
            commits: habits.commits,
            first_poll: Instant::now() + habits.first_poll_after,
            random,
        };
        Ok(Self { member, link, consumer, orders, task: tokio::spawn(worker.run()) })
    }

    pub fn topics(&self) -> Topics {
        self.orders.lock().topics.clone()
    }

    pub fn set_topics(&self, topics: Topics) {
        self.orders.lock().topics = topics;
    }

    /// It stops polling, perhaps in the middle of a message, while the SDK goes on with its heartbeats.
    pub fn stall(&self) {
        self.orders.lock().is_stalled = true;
    }

    pub fn heal(&self) {
        self.orders.lock().is_stalled = false;
        self.link.set_frozen(false);
    }

    /// It leaves its group in the background.
    pub fn close(self) {
        self.heal();
        self.set_topics(Topics::new());
    }

    /// It leaves its group in the background, without a commit.
    pub fn abandon(self) {
        self.orders.lock().is_abandoned = true;
        self.close();
    }

    pub fn kill(self) {
        self.task.abort();
        // The SDK's tasks for commits outlive the consumer.
        self.link.set_frozen(true);
        self.link.cut();
    }
}

fn settings(member: Member, random: &mut ChaCha8Rng) -> ConsumerSettings {
    let mut settings = ConsumerSettings::new(member.group);
    settings.auto_offset_reset =
        if member.group == EARLY { AutoOffsetReset::Earliest } else { AutoOffsetReset::Latest };
    settings.enable_auto_commit = random.random_bool(0.8) && member.group != MANUAL;
    settings.auto_commit_interval_ms = if random.random_bool(0.5) { 0 } else { 1_000 };
    settings.session_timeout_ms = SESSION_TIMEOUT_MS;
    settings.max_poll_interval_ms = MAX_POLL_INTERVAL_MS;
    settings.heartbeat_interval_ms = 1_000;
    settings.messages_ahead = random.random_range(1..6);
    settings.min_poll_rows = 5;
    settings
}

struct Worker {
    world: Arc<World>,
    member: Member,
    consumer: Arc<Consumer>,
    orders: Arc<Mutex<Orders>>,
    commits: Commits,
    first_poll: Instant,
    random: ChaCha8Rng,
}

impl Worker {
    async fn run(mut self) {
        loop {
            self.wait_while_stalled().await;
            let topics = self.orders.lock().topics.clone();
            if topics.is_empty() {
                break;
            }
            let subscribed = Topics::from_iter(self.consumer.subscription());
            if self.consumer.state() != ConsumerState::Ready || subscribed != topics {
                let outcome = self.consumer.subscribe(topics).await;
                self.world.note(format!("{} subscribes: {outcome:?}", self.member));
                self.world.oracle.lock().note_subscribed(self.member);
            }
            if Instant::now() < self.first_poll && !self.world.is_calm() {
                sleep(PAUSE).await;
            } else if let Err(error) = self.poll().await {
                self.world.note(format!("{} cannot poll or commit: {error}", self.member));
                sleep(PAUSE).await;
            }
        }
        let is_abandoned = self.orders.lock().is_abandoned;
        if is_abandoned {
            self.world.oracle.lock().starts.note_abandoned(self.member);
            let outcome = self.consumer.abandon().await;
            self.world.note(format!("{} is abandoned: {outcome:?}", self.member));
        } else {
            let outcome = self.consumer.close().await;
            self.world.note(format!("{} closes: {outcome:?}", self.member));
        }
    }

    fn manual_commits(&self) -> Commits {
        if self.consumer.settings().enable_auto_commit {
            Commits::Nothing
        } else if self.world.is_calm() {
            Commits::Positions
        } else {
            self.commits
        }
    }

    async fn poll(&mut self) -> Result<()> {
        let commits = self.manual_commits();
        let Some(message) = self.consumer.poll(POLL_TIMEOUT).await? else {
            return if commits == Commits::Positions {
                self.consumer.commit_all_sync().await
            } else {
                Ok(())
            };
        };
        self.process(&message).await;
        if commits != Commits::Nothing && self.random.random_bool(0.5) {
            self.consumer.commit_sync(&message).await?;
        }
        Ok(())
    }

    async fn process(&mut self, message: &Message) {
        let partition = self.member.partition(message.topic(), message.vgroup());
        let versions = message.begin().cast_unsigned()..message.next().cast_unsigned();
        let mut rows = Vec::new();
        for (version, number) in versions_and_numbers(message) {
            rows.push((version.cast_unsigned(), number));
        }
        let skipped = message.skipped().filter(|_| !message.is_truncation());
        let gap = skipped.map(|gap| gap.from.cast_unsigned()..gap.to.cast_unsigned());
        let notice = gap.as_ref().map_or_else(String::new, |gap| format!(" after the gap {gap:?}"));
        self.world.note(format!("{} gets {versions:?} of {partition}{notice}", self.member));
        // A gap before the first retained version may be all that a message has.
        if gap.is_none() || !versions.is_empty() {
            self.world.oracle.lock().note_message(self.member, (partition, message.epoch()), versions, &rows);
        }
        if !self.world.is_calm() {
            sleep(Duration::from_millis(self.random.random_range(0..PROCESSING_MS_MAX))).await;
        }
        self.wait_while_stalled().await;
        self.world.oracle.lock().note_processed(partition, &rows);
        if let Some(gap) = gap {
            self.world.oracle.lock().note_gap(partition, gap);
        }
    }

    async fn wait_while_stalled(&self) {
        while self.orders.lock().is_stalled {
            sleep(PAUSE).await;
        }
    }
}
