//! The problems of a running source. The one that has existed longest is shown as its reason.

use std::sync::Arc;

use model::Error;
use parking_lot::Mutex;

use super::owner::Owner;

pub(super) struct Health {
    owner: Arc<dyn Owner>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    has_started: bool,
    /// A thread that outlives its source must not overwrite the state of the next revision.
    has_ended: bool,
    /// With the numbers of their [`Problem`]s, oldest first.
    errors: Vec<(u64, Error)>,
    next_number: u64,
}

/// The current error of one part of a source, if any. Dropping it clears the error.
pub(super) struct Problem {
    health: Arc<Health>,
    number: u64,
}

/// Dropping it ends the source.
pub(super) struct Running(Arc<Health>);

impl Health {
    pub(super) fn new(owner: Arc<dyn Owner>) -> (Arc<Self>, Running) {
        let health = Arc::new(Self { owner, state: Mutex::default() });
        (Arc::clone(&health), Running(health))
    }

    pub(super) fn problem(self: &Arc<Self>) -> Problem {
        let mut state = self.state.lock();
        state.next_number += 1;
        Problem { health: Arc::clone(self), number: state.next_number }
    }

    pub(super) fn set_started(&self) {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.has_started, true) {
            self.publish(&state);
        }
    }

    pub(super) fn set_lag(&self, records: u64) {
        let state = self.state.lock();
        if !state.has_ended {
            self.owner.set_lag(records);
        }
    }

    /// Whether nobody waits for the source any more.
    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().has_ended
    }

    fn publish(&self, state: &State) {
        if !state.has_ended {
            self.owner.set_state(state.has_started, state.errors.first().map(|(_, error)| error.clone()));
        }
    }
}

impl Problem {
    /// Returns whether the error is new.
    pub(super) fn set(&self, error: Error) -> bool {
        let mut state = self.health.state.lock();
        match state.errors.iter_mut().find(|(number, _)| *number == self.number) {
            Some((_, known)) if known.message() == error.message() => return false,
            Some((_, known)) => *known = error,
            None => state.errors.push((self.number, error)),
        }
        self.health.publish(&state);
        true
    }

    pub(super) fn clear(&self) {
        let mut state = self.health.state.lock();
        if let Some(position) = state.errors.iter().position(|(number, _)| *number == self.number) {
            state.errors.remove(position);
            self.health.publish(&state);
        }
    }

    /// Sets the error, and records an ERROR event if it is new.
    pub(super) fn report(&self, error: &Error) {
        if self.set(error.clone()) {
            self.health.owner.failed(error);
        }
    }
}

impl Drop for Problem {
    fn drop(&mut self) {
        self.clear();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.state.lock().has_ended = true;
    }
}
