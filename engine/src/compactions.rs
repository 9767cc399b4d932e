//! Tracks the COMPACT statements of this process.
//!
//! A run stays listed until the next one of its database starts. A restart forgets all runs, but keeps their merged files.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Code, Error, Result, VgroupId};
use parking_lot::Mutex;
use query::source::TimeRange;
use routing::VnodeClient;
use store::CompactionProgress;

/// The progress of a run in one vgroup.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub vgroup: VgroupId,
    pub progress: Arc<CompactionProgress>,
    pub state: State,
    /// Why it has failed.
    pub failure: Option<Error>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Waiting,
    Running,
    Done,
    Stopped,
    Failed,
}

impl State {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Done => "done",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
        }
    }

    pub(crate) const fn is_over(self) -> bool {
        matches!(self, Self::Done | Self::Stopped | Self::Failed)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub database: String,
    pub start_ns: i64,
    pub parts: Vec<Part>,
}

impl Run {
    pub(crate) fn is_over(&self) -> bool {
        self.parts.iter().all(|part| part.state.is_over())
    }

    /// The overall state. Activity takes precedence over failures.
    pub(crate) fn state(&self) -> State {
        let has = |state| self.parts.iter().any(|part| part.state == state);
        let order = [State::Running, State::Waiting, State::Failed, State::Stopped];
        order.into_iter().find(|state| has(*state)).unwrap_or(State::Done)
    }

    /// The first failure, and the vgroups that have failed.
    pub(crate) fn note(&self) -> Option<String> {
        let (vgroup, error) =
            self.parts.iter().find_map(|part| Some((part.vgroup, part.failure.as_ref()?)))?;
        let others = self.parts.iter().filter(|part| part.failure.is_some() && part.vgroup != vgroup);
        let others = Vec::from_iter(others.map(|part| part.vgroup.to_string())).join(",");
        let others = if others.is_empty() { others } else { format!("; also failed: vgroups={others}") };
        Some(format!("vgroup {vgroup}: {}; {}{others}", error.message(), error.help()))
    }

    pub(crate) fn percent(&self) -> usize {
        let parts = self.parts.len().max(1);
        self.parts.iter().map(Part::percent).sum::<usize>() / parts
    }
}

impl Part {
    pub(crate) fn percent(&self) -> usize {
        match self.state {
            State::Waiting => 0,
            State::Done => 100,
            // The input is fully read before the output is installed.
            _ => usize::from(self.progress.percent().min(99)),
        }
    }
}

/// The COMPACT runs of this process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Compactions(Arc<Mutex<Registry>>);

#[derive(Debug, Default)]
struct Registry {
    last_id: u32,
    runs: BTreeMap<u32, Run>,
}

impl Compactions {
    /// Registers a run and returns its id. A database can have only one active run.
    pub(crate) fn begin(&self, database: &str, start_ns: i64, vgroups: &[VgroupId]) -> Result<u32> {
        let mut registry = self.0.lock();
        if let Some((id, _)) =
            registry.runs.iter().find(|(_, run)| run.database == database && !run.is_over())
        {
            return Err(Error::with(Code::Conflict, format!("compact {id} of {database} is still running"))
                .hint("wait for it (SHOW COMPACTS) or stop it with KILL COMPACT"));
        }
        registry.runs.retain(|_, run| run.database != database);
        registry.last_id += 1;
        let id = registry.last_id;
        let parts = vgroups.iter().map(|&vgroup| Part {
            vgroup,
            progress: Arc::default(),
            state: State::Waiting,
            failure: None,
        });
        registry.runs.insert(id, Run { database: database.to_owned(), start_ns, parts: parts.collect() });
        Ok(id)
    }

    /// A snapshot of the runs, by id.
    pub(crate) fn list(&self) -> BTreeMap<u32, Run> {
        self.0.lock().runs.clone()
    }

    fn set(
        &self,
        id: u32,
        vgroup: VgroupId,
        state: State,
        failure: Option<Error>,
    ) -> Option<Arc<CompactionProgress>> {
        let mut registry = self.0.lock();
        let part = registry.runs.get_mut(&id)?.parts.iter_mut().find(|part| part.vgroup == vgroup)?;
        (part.state, part.failure) = (state, failure);
        Some(Arc::clone(&part.progress))
    }

    /// Compacts one vgroup at a time.
    pub(crate) async fn run(self, id: u32, time: TimeRange, vnodes: Vec<(VgroupId, Arc<dyn VnodeClient>)>) {
        for (vgroup, vnode) in vnodes {
            let Some(progress) = self.set(id, vgroup, State::Running, None) else { return };
            let done = if progress.is_stopped() { Ok(()) } else { vnode.compact(time, &progress).await };
            let state = match &done {
                Err(error) if matches!(error.code(), Code::ShuttingDown | Code::DatabaseDropping) => {
                    State::Stopped
                }
                Err(error) => {
                    tracing::warn!(compact = id, %vgroup, %error, "compact failed");
                    State::Failed
                }
                Ok(()) if progress.is_stopped() => State::Stopped,
                Ok(()) => State::Done,
            };
            self.set(id, vgroup, state, done.err().filter(|_| state == State::Failed));
        }
    }
}
