//! Starts and ends the tasks of a service, which decides after each change of the catalog or the leadership what must run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use mnode::Metadata;
use routing::CatalogCache;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long shutdown waits for the last checkpoints. A task without one repeats some work later.
const SHUTDOWN_MAX: Duration = Duration::from_secs(2);
/// The same for one task that is stopped while the others go on.
const STOP_MAX: Duration = Duration::from_secs(30);

/// Runs the loop of a service. Dropping it aborts that loop and its tasks.
#[derive(Debug)]
pub struct Supervisor {
    service: JoinSet<()>,
    shutdown: watch::Sender<()>,
}

impl Supervisor {
    /// Spawns `service`. It must call [`Tasks::stop_all`] and end once [`Tasks::wait`] returns `false`.
    pub fn start<Id>(
        cache: &CatalogCache,
        service: impl FnOnce(Tasks<Id>) -> BoxFuture<'static, ()>,
    ) -> Self {
        let mut this = Self { service: JoinSet::new(), shutdown: watch::Sender::new(()) };
        this.service.spawn(service(Tasks {
            cache: cache.clone(),
            shutdown: this.shutdown.subscribe(),
            states: BTreeMap::new(),
            signalled: watch::Sender::new(()),
            spawned: JoinSet::new(),
            stops: JoinSet::new(),
        }));
        this
    }

    /// Lets the tasks store their progress, and ends them.
    pub fn stop(&mut self, what: &'static str) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.shutdown.send_replace(());
            if timeout(SHUTDOWN_MAX, self.service.join_next()).await.is_err() {
                tracing::warn!("stopping {what} without a last checkpoint");
                self.service.shutdown().await;
            }
        })
    }
}

/// The tasks of a service that have been started and have not ended.
pub struct Tasks<Id> {
    cache: CatalogCache,
    shutdown: watch::Receiver<()>,
    states: BTreeMap<Id, watch::Sender<State>>,
    signalled: watch::Sender<()>,
    spawned: JoinSet<()>,
    /// Each waits for the end of a task that was told to stop.
    stops: JoinSet<()>,
}

impl<Id: Copy + Ord> Tasks<Id> {
    /// The present metadata. [`Self::wait`] returns when it changes.
    pub fn metadata(&mut self) -> Arc<Metadata> {
        self.cache.take_change();
        self.cache.metadata()
    }

    /// Waits for new metadata, for the end of a stopped task, or for the next check of the leadership. `false` at shutdown.
    pub async fn wait(&mut self, leader_check: Option<Duration>) -> bool {
        tokio::select! {
            biased;
            _ = self.shutdown.changed() => return false,
            Ok(()) = self.cache.changed() => {}
            Some(_) = self.stops.join_next() => {}
            Some(()) = OptionFuture::from(leader_check.map(sleep)) => {}
        }
        while self.spawned.try_join_next().or_else(|| self.stops.try_join_next()).is_some() {}
        // Unless it was told to, only a panic ends a task.
        self.states.retain(|_, state| !state.is_closed());
        true
    }

    /// Whether the task has not ended. Until then, it must not be started again.
    pub fn contains(&self, id: Id) -> bool {
        self.states.contains_key(&id)
    }

    /// Starts a task. It is dropped when it is cancelled.
    pub fn spawn(&mut self, id: Id, task: impl FnOnce(Signal) -> BoxFuture<'static, ()>) {
        let signal = self.add(id);
        let task = task(signal.clone());
        self.spawned.spawn(async move {
            tokio::select! {
                biased;
                () = signal.reached(State::Cancelled) => {}
                () = task => {}
            }
        });
    }

    /// Adds a task that runs within another. That one must look at the signal whenever [`Self::signalled`] changes.
    pub fn add(&mut self, id: Id) -> Signal {
        Signal(self.states.entry(id).or_insert_with(|| watch::Sender::new(State::Running)).subscribe())
    }

    /// Changes after any task was stopped or cancelled.
    pub fn signalled(&self) -> watch::Receiver<()> {
        self.signalled.subscribe()
    }

    /// Tells a task to store its progress and end.
    pub fn stop(&mut self, id: Id) {
        let Some(state) = self.states.get(&id).cloned() else { return };
        let signalled = self.signalled.clone();
        self.stops.spawn(async move {
            let states = [state];
            if timeout(STOP_MAX, end(&states, State::Stopping, &signalled)).await.is_err() {
                end(&states, State::Cancelled, &signalled).await;
            }
        });
    }

    /// Stops every task, and returns once all have ended.
    pub async fn stop_all(&mut self) {
        let states = Vec::from_iter(std::mem::take(&mut self.states).into_values());
        end(&states, State::Stopping, &self.signalled).await;
    }

    /// Ends these tasks without a checkpoint, and returns once they have ended.
    pub async fn cancel(&mut self, must_end: impl Fn(Id) -> bool) {
        let states = Vec::from_iter(self.states.extract_if(.., |id, _| must_end(*id)).map(|(_, it)| it));
        end(&states, State::Cancelled, &self.signalled).await;
    }
}

async fn end(states: &[watch::Sender<State>], how: State, signalled: &watch::Sender<()>) {
    states.iter().for_each(|state| state.send_modify(|state| *state = how.max(*state)));
    signalled.send_if_modified(|()| !states.is_empty());
    for state in states {
        state.closed().await;
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Running,
    Stopping,
    Cancelled,
}

/// Tells a task to end. The task has ended once every copy is dropped.
#[derive(Clone)]
pub struct Signal(watch::Receiver<State>);

impl Signal {
    /// Whether the task must store its progress and end, or is cancelled.
    pub fn is_stopped(&self) -> bool {
        *self.0.borrow() >= State::Stopping
    }

    /// Whether the task must end at once.
    pub fn is_cancelled(&self) -> bool {
        *self.0.borrow() == State::Cancelled
    }

    /// Returns once [`Self::is_stopped`].
    pub async fn stopped(&self) {
        self.reached(State::Stopping).await;
    }

    async fn reached(&self, state: State) {
        // Fails if the supervisor is gone, which cancels the task.
        let _ = self.0.clone().wait_for(|now| *now >= state).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    /// Starts a task that needs `saving` to stop. The result gets a value only if it is given that long.
    fn spawn(tasks: &mut Tasks<u8>, id: u8, saving: Duration) -> oneshot::Receiver<()> {
        let (result, saved) = oneshot::channel();
        tasks.spawn(id, |signal| {
            Box::pin(async move {
                signal.stopped().await;
                sleep(saving).await;
                result.send(()).unwrap();
            })
        });
        saved
    }

    #[tokio::test(start_paused = true)]
    async fn a_stopped_task_saves_unless_it_is_cancelled_or_takes_too_long() {
        let metadata = watch::Sender::new(Arc::new(Metadata::of(&mnode::MnodeState::default())));
        let cache = CatalogCache::new(metadata.subscribe(), watch::channel(Arc::default()).1);
        let mut given = None;
        let _supervisor = Supervisor::start(&cache, |tasks| {
            given = Some(tasks);
            Box::pin(async {})
        });
        let (mut tasks, second) = (given.unwrap(), Duration::from_secs(1));
        let [cancelled, stopped, slow, last] = [(0, second), (1, second), (2, STOP_MAX * 2), (3, second)]
            .map(|(id, it)| spawn(&mut tasks, id, it));
        (0..3).for_each(|id| tasks.stop(id));
        tasks.cancel(|id| id == 0).await;
        assert!(cancelled.await.is_err());

        for running in [[false, true, true], [false, false, true]] {
            while [1, 2, 3].map(|id| tasks.contains(id)) != running {
                assert!(tasks.wait(None).await);
            }
        }
        assert_eq!([stopped.await.is_ok(), slow.await.is_ok()], [true, false]);

        // A task within another ends when that one drops its signal.
        let (signal, mut signalled) = (tasks.add(4), tasks.signalled());
        let outer = tokio::spawn(async move { signalled.changed().await.is_ok() && signal.is_stopped() });
        tasks.stop_all().await;
        assert!(last.await.is_ok() && outer.await.unwrap());
    }
}
