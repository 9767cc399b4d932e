//! Group commit. A lane has one write in flight, and the next one takes everything that has queued up meanwhile. It
//! does not wait for the fsync of the previous one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use engine::Engine;
use futures::future::join_all;
use model::{Code, DatabaseInfo, Error, ErrorReason, Result, VgroupId};
use parking_lot::Mutex;
use routing::{PendingSync, earliest_ack, start_sync};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use vnode::{Ack, SyncRequest};

use super::tables::{Table, name_taken};
use super::time_queue::TimeQueue;
use crate::blocks;
use crate::bound::Bound;
use crate::receipt::Ticket;

/// A write takes no further job once it has this size.
const BATCH_BYTES: usize = 2 << 20;

/// The queue of one vgroup.
pub(super) struct Lane {
    /// Bounds all lanes of the database together, in bytes.
    pub memory: Arc<Semaphore>,
    pub times: Arc<TimeQueue>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    has_task: bool,
}

/// Rows for one table, which are written or refused together.
pub(super) struct Job {
    pub table: Arc<Table>,
    pub bound: Bound,
    pub _reservation: Option<Reservation>,
    pub ticket: Ticket,
    pub memory: OwnedSemaphorePermit,
}

/// A job keeps a clone until its write has finished, so that the caller can count its jobs in flight.
#[derive(Clone, Default)]
pub struct Reservation(Arc<()>);

impl Reservation {
    /// The number of other clones.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        Arc::strong_count(&self.0).saturating_sub(1)
    }
}

impl Lane {
    pub fn new(memory: Arc<Semaphore>) -> Self {
        Self { memory, times: Arc::default(), state: Mutex::default() }
    }

    /// Queues a job. `prepare` runs under the lock that fixes the job's place.
    pub fn push(self: Arc<Self>, engine: &Arc<Engine>, mut job: Job, prepare: impl FnOnce(&mut Job)) {
        let mut state = self.state.lock();
        prepare(&mut job);
        state.jobs.push_back(job);
        let has_task = std::mem::replace(&mut state.has_task, true);
        drop(state);
        if !has_task {
            tokio::spawn(self.run(Arc::clone(engine)));
        }
    }

    /// Runs `work` under the same lock, for a table that gets no job.
    pub fn lock(&self, work: impl FnOnce()) {
        let _state = self.state.lock();
        work();
    }

    async fn run(self: Arc<Self>, engine: Arc<Engine>) {
        loop {
            // Connections that are ready to run add their rows first.
            tokio::task::yield_now().await;
            let jobs = self.next_batch();
            let Some(first) = jobs.first() else { return };
            let layout = engine.cache().layout(first.bound.database.id);
            let layout = layout.unwrap_or_else(|_| Arc::clone(&first.bound.database));
            let vgroup = vgroup_of(&layout, first);
            if jobs.iter().all(|job| vgroup_of(&layout, job) == vgroup) {
                write_isolating(&engine, &layout, vgroup, jobs).await;
                continue;
            }
            // After a split, the tables of a lane are in several vgroups.
            let mut parts: BTreeMap<VgroupId, Vec<Job>> = BTreeMap::new();
            for job in jobs {
                parts.entry(vgroup_of(&layout, &job)).or_default().push(job);
            }
            join_all(parts.into_iter().map(|(vgroup, jobs)| write_isolating(&engine, &layout, vgroup, jobs)))
                .await;
        }
    }

    /// The next jobs, with one mark, and one schema version for each super table. If there are none, the task must end.
    fn next_batch(&self) -> Vec<Job> {
        let mut state = self.state.lock();
        let (mut versions, mut bytes) = (BTreeMap::new(), 0);
        let mark = state.jobs.front().map(|job| job.bound.mark);
        let fits = |job: &&Job| {
            let (stable, has_room) = (&job.bound.stable, bytes < BATCH_BYTES);
            bytes += job.memory.num_permits();
            has_room
                && mark == Some(job.bound.mark)
                && *versions.entry(stable.uid).or_insert(stable.schema.version) == stable.schema.version
        };
        let count = state.jobs.iter().take_while(fits).count();
        if count == 0 {
            *state = State::default();
        }
        state.jobs.drain(..count).collect()
    }
}

fn vgroup_of(layout: &DatabaseInfo, job: &Job) -> VgroupId {
    layout.vgroup_of(&job.bound.child.name).unwrap_or_default()
}

/// Writes jobs in order. A vnode refuses a request as a whole, so a refused one is halved until the cause is alone.
/// That happens only if DDL ran after the rows were checked, or a rollback is restoring a table.
async fn write_isolating(engine: &Engine, layout: &DatabaseInfo, vgroup: VgroupId, jobs: Vec<Job>) {
    let mut batches = vec![jobs];
    while let Some(mut jobs) = batches.pop() {
        let outcome = write(engine, layout, vgroup, &jobs).await;
        if jobs.len() > 1 && outcome.as_ref().is_err_and(is_refusal) {
            let later = jobs.split_off(jobs.len() / 2);
            batches.extend([later, jobs]);
            continue;
        }
        for mut job in jobs {
            let outcome = outcome.as_ref().map(Option::as_ref).map_err(|error| match error.code() {
                Code::OtherStable | Code::TableExists => {
                    job.table.forget_owner();
                    name_taken(&job.bound)
                }
                _ => error.clone(),
            });
            job.ticket.finish(outcome);
        }
    }
}

/// Returns the fsync that the jobs must wait for.
async fn write(
    engine: &Engine,
    layout: &DatabaseInfo,
    vgroup: VgroupId,
    jobs: &[Job],
) -> Result<Option<PendingSync>> {
    let mut request = blocks::request(layout.options.precision, jobs.iter().map(|job| &job.bound))?;
    request.ack = earliest_ack(&engine.metadata(), layout);
    let vnode = engine.route_part(layout, vgroup)?;
    let unsynced = vnode.as_ref().ok().filter(|_| request.ack == Ack::Applied).cloned();
    let since = engine.begin_part(layout, vnode, Arc::new(request)).await?.await?.version;
    let Some(vnode) = unsynced else { return Ok(None) };
    let waiters = BTreeSet::from_iter(jobs.iter().filter_map(|job| job.ticket.waiter())).len();
    // A split has synced the rows, whether they went to the parent or to its children.
    if waiters == 0 || !engine.cache().layout(layout.id)?.vgroups.contains(&vgroup) {
        return Ok(None);
    }
    let writers = u32::try_from(waiters).unwrap_or(u32::MAX);
    Ok(Some(start_sync(vnode, vgroup, SyncRequest { since, writers })))
}

fn is_refusal(error: &Error) -> bool {
    matches!(
        error.code(),
        Code::OtherStable
            | Code::TableExists
            | Code::TableNotExist
            | Code::StableNotExist
            | Code::InvalidColumn
            | Code::TypeChanged
            | Code::TimestampOutOfRange
    ) || error.reason() == Some(ErrorReason::TableHeld)
}
