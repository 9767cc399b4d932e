//! The results that a sink reports for the messages of one call.

use std::sync::Arc;

use model::{Error, Result};
use parking_lot::Mutex;

/// One result for each message of a call. Clones share them, so another task or thread can report.
#[derive(Clone, Debug)]
pub(crate) struct Results(Arc<Mutex<Vec<Option<Outcome>>>>);

/// The error is boxed, because a pack can have many thousands of results.
type Outcome = Result<(), Box<Error>>;

impl Results {
    pub(crate) fn new(len: usize) -> Self {
        Self(Arc::new(Mutex::new(vec![None; len])))
    }

    /// `index` counts from the call's first message. Has no effect once the call has ended.
    pub(crate) fn set(&self, index: usize, result: Result<()>) {
        if let Some(slot) = self.0.lock().get_mut(index) {
            *slot = Some(result.map_err(Box::new));
        }
    }

    /// Sets the results of many messages to success.
    pub(crate) fn set_delivered(&self, indexes: impl Iterator<Item = usize>) {
        let mut slots = self.0.lock();
        for index in indexes {
            if let Some(slot) = slots.get_mut(index) {
                *slot = Some(Ok(()));
            }
        }
    }

    /// Sets the result of every message that has none.
    pub(crate) fn set_rest(&self, result: &Result<()>) {
        self.0
            .lock()
            .iter_mut()
            .filter(|slot| slot.is_none())
            .for_each(|slot| *slot = Some(result.clone().map_err(Box::new)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().iter().all(Option::is_none)
    }

    /// Ends the call.
    pub(crate) fn take(&self) -> impl Iterator<Item = Option<Result<()>>> + use<> {
        let slots = std::mem::take(&mut *self.0.lock());
        slots.into_iter().map(|slot| slot.map(|outcome| outcome.map_err(|error| *error)))
    }
}
