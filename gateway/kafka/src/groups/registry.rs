//! The groups that this node coordinates, and their timer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use engine::Engine;
use mnode::KafkaTerm;
use model::{Code, Error};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::active::ActiveGroup;
use crate::errors::ErrorCode;

const GROUPS_MAX: usize = 10_000;
/// Native consumers cut a longer name, so they could not take the group over.
const NAME_BYTES_MAX: usize = 192;
/// The resolution of the timeouts of a rebalance.
const TICK: Duration = Duration::from_millis(100);
/// Other groups are visited only once in this many ticks, so that idle ones cost little.
const SWEEP_TICKS: u8 = 5;

/// The group coordinator of a port. It has groups only while its node leads the mnode.
pub(crate) struct Groups {
    pub(super) engine: Arc<Engine>,
    active: Mutex<BTreeMap<String, Arc<ActiveGroup>>>,
    total_bytes: Arc<AtomicUsize>,
    opened: Notify,
}

impl Groups {
    pub fn new(engine: Arc<Engine>) -> Arc<Self> {
        Arc::new(Self {
            engine,
            active: Mutex::default(),
            total_bytes: Arc::default(),
            opened: Notify::new(),
        })
    }

    /// Runs the timeouts until the server shuts down.
    pub async fn run(self: Arc<Self>) {
        let ticks = async {
            for tick in (0..SWEEP_TICKS).cycle() {
                if !self.tick(tick == 0) {
                    self.opened.notified().await;
                }
                tokio::time::sleep(TICK).await;
            }
        };
        tokio::select! {
            () = ticks => {}
            () = self.engine.shutting_down() => {}
        }
        std::mem::take(&mut *self.active.lock()).values().for_each(|group| group.close());
    }

    /// Returns whether any group is left.
    fn tick(&self, is_sweep: bool) -> bool {
        let mut active = self.active.lock();
        active.retain(|_, group| {
            if !is_sweep && !group.is_rebalancing() {
                return true;
            }
            if !group.is_current() {
                group.close();
                return false;
            }
            // In this order, because a request that ends in between may have added a member.
            let has_requests = Arc::strong_count(group) > 1;
            group.tick() || has_requests
        });
        !active.is_empty()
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

    /// The group of a member. After a failover there is none, and the member joins again.
    pub(super) fn find(&self, name: &str) -> Result<Arc<ActiveGroup>, ErrorCode> {
        self.check(name)?;
        self.get(name).ok_or(ErrorCode::UnknownMemberId)
    }

    pub(super) fn get(&self, name: &str) -> Option<Arc<ActiveGroup>> {
        let group = self.active.lock().get(name).cloned();
        group.filter(|group| group.is_current())
    }

    /// As [`Self::find`], but adds the group if it is not active.
    pub(super) fn open(&self, name: &str) -> Result<Arc<ActiveGroup>, ErrorCode> {
        let term = self.check(name)?;
        let mut active = self.active.lock();
        match active.get(name) {
            Some(group) if group.is_current() => return Ok(Arc::clone(group)),
            Some(group) => group.close(),
            None if active.len() >= GROUPS_MAX => return Err(ErrorCode::GroupMaxSizeReached),
            None => {}
        }
        let group = ActiveGroup::new(Arc::clone(&self.engine), name, term, Arc::clone(&self.total_bytes));
        let group = Arc::new(group);
        active.insert(name.to_owned(), Arc::clone(&group));
        self.opened.notify_one();
        Ok(group)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.active.lock().keys().cloned().collect()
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
    match tokio::time::timeout(Duration::from_secs(5), request).await {
        Ok(result) => result.map_err(group_error),
        Err(_) => Err(ErrorCode::CoordinatorLoadInProgress),
    }
}
