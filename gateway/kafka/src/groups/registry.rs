//! The groups that this node coordinates, and their timer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use engine::Engine;
use mnode::{KafkaGeneration, KafkaTerm};
use model::{Code, DnodeId, Error};
use parking_lot::{Mutex, MutexGuard};
use routing::{LeaderService, Leaders};
use services::Services;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::active::ActiveGroup;
use super::stand_in::{Change, StandIn};
use super::unused;
use crate::brokers;
use crate::errors::ErrorCode;

const GROUPS_MAX: usize = 10_000;
/// Native consumers cut a longer name, so they could not take the group over.
const NAME_BYTES_MAX: usize = 192;
/// The resolution of the timeouts of a rebalance.
const TICK: Duration = Duration::from_millis(100);
/// Other groups are visited only once in this many ticks, so that idle ones cost little.
const SWEEP_TICKS: u8 = 5;
/// How often a node without groups looks whether it has become the coordinator. Stored members may never send a request.
const TERM_CHECK: Duration = Duration::from_secs(1);
/// The groups that the timer stores at once.
const STORES_MAX: usize = 256;
/// The pause between two searches for unused groups.
const ROOM_PAUSE: Duration = Duration::from_secs(1);

/// The group coordinator of a node. It has groups only while the node leads the mnode.
pub(crate) struct Groups {
    pub(super) engine: Arc<Engine>,
    pub(super) leaders: Arc<dyn Leaders>,
    active: Mutex<Active>,
    total_bytes: Arc<AtomicUsize>,
    opened: Notify,
    room_wanted: Notify,
}

#[derive(Default)]
struct Active {
    /// The term in which `groups` were loaded.
    term: Option<u64>,
    groups: BTreeMap<String, Arc<ActiveGroup>>,
    stand_in: StandIn,
    is_stopped: bool,
}

impl Active {
    fn close(&mut self) {
        self.term = None;
        std::mem::take(&mut self.groups).values().for_each(|group| group.close());
    }
}

impl Groups {
    pub fn new(services: &Services) -> Arc<Self> {
        let groups = Arc::new(Self {
            engine: Arc::clone(&services.engine),
            leaders: Arc::clone(&services.leaders),
            active: Mutex::default(),
            total_bytes: Arc::default(),
            opened: Notify::new(),
            room_wanted: Notify::new(),
        });
        groups.leaders.set_handler(LeaderService::KafkaGroups, Arc::<Self>::downgrade(&groups));
        groups
    }

    /// Runs the timeouts until the server shuts down.
    pub async fn run(self: Arc<Self>) {
        let ticks = async {
            let mut stores = JoinSet::new();
            for tick in (0..SWEEP_TICKS).cycle() {
                while stores.try_join_next().is_some() {}
                if !self.tick(tick == 0, &mut stores) {
                    let _ = timeout(TERM_CHECK, self.opened.notified()).await;
                }
                tokio::time::sleep(TICK).await;
            }
        };
        tokio::select! {
            () = ticks => {}
            () = self.drop_unused() => {}
            () = self.engine.shutting_down() => {}
        }
        let mut active = self.active.lock();
        active.is_stopped = true;
        active.close();
    }

    /// Call for a new group. Has [`unused`] groups dropped in the background if a topic is nearly full.
    pub(super) fn make_room(&self) {
        self.room_wanted.notify_one();
    }

    async fn drop_unused(&self) {
        loop {
            self.room_wanted.notified().await;
            if let Err(code) = unused::drop_excess(self).await {
                tracing::debug!(?code, "cannot drop unused Kafka groups, the next new group will retry");
            }
            tokio::time::sleep(ROOM_PAUSE).await;
        }
    }

    /// Returns whether any group is left. A store that fails is started again by a later tick.
    fn tick(&self, is_sweep: bool, stores: &mut JoinSet<Result<(), ErrorCode>>) -> bool {
        let Ok((mut active, _)) = self.loaded() else { return false };
        active.groups.retain(|_, group| {
            if !is_sweep && !group.is_rebalancing() {
                return true;
            }
            // In this order, because a request that ends in between may have added a member.
            let has_requests = Arc::strong_count(group) > 1;
            let is_used = group.tick();
            if stores.len() < STORES_MAX && group.needs_store() {
                let group = Arc::clone(group);
                stores.spawn(async move { group.store().await });
            }
            is_used || has_requests
        });
        !active.groups.is_empty()
    }

    /// The groups of the current term. The first call in a term loads the stored ones, so no request finds them missing.
    fn loaded(&self) -> Result<(MutexGuard<'_, Active>, KafkaTerm), ErrorCode> {
        let mut active = self.active.lock();
        let Some(term) = self.engine.mnode().kafka_term().ok().filter(|_| !active.is_stopped) else {
            active.close();
            active.stand_in = StandIn::default();
            return Err(ErrorCode::NotCoordinator);
        };
        self.follow_stand_in(&mut active)?;
        if active.term != Some(term.number()) {
            active.close();
            // Older metadata may lack a member's grant, which would remove the member.
            if self.engine.metadata().version() < term.metadata_version() {
                return Err(ErrorCode::NotCoordinator);
            }
            active.term = Some(term.number());
            for stored in term.stored_groups() {
                let group = self.new_group(&stored.name, &term);
                group.load(&stored);
                active.groups.insert(stored.name, group);
            }
            if !active.groups.is_empty() {
                tracing::info!(groups = active.groups.len(), "loaded the members of Kafka groups");
                self.opened.notify_one();
            }
        }
        Ok((active, term))
    }

    /// Closes the groups when their [`StandIn`] is lost, and fails until there is another.
    fn follow_stand_in(&self, active: &mut Active) -> Result<(), ErrorCode> {
        let cluster = self.engine.cluster();
        let is_online = |id: DnodeId| cluster.is_online(id);
        match active.stand_in.follow(brokers::serving_groups(&self.engine), is_online, self.engine.now_ms()) {
            Change::None => {}
            Change::Waiting => {
                active.close();
                return Err(ErrorCode::NotCoordinator);
            }
            Change::Replaced => active.close(),
        }
        Ok(())
    }

    fn new_group(&self, name: &str, term: &KafkaTerm) -> Arc<ActiveGroup> {
        Arc::new(ActiveGroup::new(
            Arc::clone(&self.engine),
            name,
            term.clone(),
            Arc::clone(&self.total_bytes),
        ))
    }

    /// Checks that Kafka clients may use the name, and that this node is the coordinator.
    pub(super) fn check(&self, name: &str) -> Result<KafkaTerm, ErrorCode> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(':') {
            return Err(ErrorCode::InvalidGroupId);
        }
        if self.engine.metadata().is_managed_group(name) {
            return Err(ErrorCode::GroupAuthorizationFailed);
        }
        self.engine.mnode().kafka_term().map_err(|_| ErrorCode::NotCoordinator)
    }

    /// Checks with a majority of the mnodes that this node is still the coordinator.
    pub(super) async fn confirm(&self) -> Result<(), ErrorCode> {
        let term = self.engine.mnode().kafka_term().map_err(|_| ErrorCode::NotCoordinator)?;
        term.confirm().await.map_err(|_| ErrorCode::NotCoordinator)
    }

    /// Passes `code` on. One that makes a member give up its partitions is [confirmed](Self::confirm) first, because a deposed
    /// coordinator removes the members that have moved to its successor.
    pub(super) async fn confirmed(&self, code: ErrorCode) -> ErrorCode {
        match code {
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::FencedInstanceId => {
                self.confirm().await.err().unwrap_or(code)
            }
            _ => code,
        }
    }

    /// The group of a member.
    pub(super) fn find(&self, name: &str) -> Result<Arc<ActiveGroup>, ErrorCode> {
        self.check(name)?;
        let (active, _) = self.loaded()?;
        active.groups.get(name).cloned().ok_or(ErrorCode::UnknownMemberId)
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<ActiveGroup>> {
        let (active, _) = self.loaded().ok()?;
        active.groups.get(name).cloned()
    }

    /// As [`Self::find`], but adds the group if it is not active.
    pub(super) fn open(&self, name: &str) -> Result<Arc<ActiveGroup>, ErrorCode> {
        self.check(name)?;
        let (mut active, term) = self.loaded()?;
        match active.groups.get(name) {
            Some(group) => return Ok(Arc::clone(group)),
            None if active.groups.len() >= GROUPS_MAX => return Err(ErrorCode::GroupMaxSizeReached),
            None => {}
        }
        let group = self.new_group(name, &term);
        // A group with stored members is always active, so this one has only its number to continue.
        if let Some(stored) = term.generation(name) {
            group.resume(&KafkaGeneration { number: stored.number, ..KafkaGeneration::default() });
        }
        active.groups.insert(name.to_owned(), Arc::clone(&group));
        self.opened.notify_one();
        Ok(group)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.loaded().map(|(active, _)| active.groups.keys().cloned().collect()).unwrap_or_default()
    }
}

/// The code for a failed request to the mnode or a vgroup.
///
/// All clients retry COORDINATOR_LOAD_IN_PROGRESS. Some take UNKNOWN_TOPIC_OR_PARTITION for "no offset" and reset their
/// position, so no failure gives that.
pub(super) fn group_error(error: Error) -> ErrorCode {
    let code = match error.code() {
        Code::GroupInUse => ErrorCode::InconsistentGroupProtocol,
        Code::GroupLimit => ErrorCode::GroupMaxSizeReached,
        Code::ManagedGroup => ErrorCode::GroupAuthorizationFailed,
        Code::ConsumerNotExist => ErrorCode::CoordinatorLoadInProgress,
        _ => match ErrorCode::of(&error) {
            ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition => {
                ErrorCode::CoordinatorLoadInProgress
            }
            code => code,
        },
    };
    // Kafka's replies have no place for the message.
    if code == ErrorCode::CoordinatorLoadInProgress {
        tracing::debug!(%error, "a Kafka group request must be repeated");
    } else {
        tracing::info!(%error, "a Kafka group request was refused");
    }
    code
}

/// The code for a topic or partition that does not resolve, perhaps only because the catalog cache is behind.
pub(super) fn topic_error(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable => {
            ErrorCode::CoordinatorLoadInProgress
        }
        code => code,
    }
}

/// Bounds a request to the mnode or a vgroup. The client's heartbeats wait behind it.
pub(super) async fn in_time<T>(request: impl Future<Output = model::Result<T>>) -> Result<T, ErrorCode> {
    match timeout(Duration::from_secs(5), request).await {
        Ok(result) => result.map_err(group_error),
        Err(_) => Err(ErrorCode::CoordinatorLoadInProgress),
    }
}
