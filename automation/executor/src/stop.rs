//! Asks a task to stop by a deadline.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// A request to stop. Its value is the deadline for running packs.
#[derive(Clone, Debug)]
pub(crate) struct Stop(pub(crate) watch::Receiver<Option<Instant>>);

impl Stop {
    pub(crate) fn is_requested(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub(crate) async fn requested(&self) {
        // An error means that the owner is gone, which is also a request to stop.
        let _ = self.0.clone().wait_for(Option::is_some).await;
    }

    /// Waits for the deadline, which a later request may bring forward.
    pub(crate) async fn expired(&self) {
        let mut receiver = self.0.clone();
        loop {
            let deadline = *receiver.borrow_and_update();
            tokio::select! {
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => return,
                changed = receiver.changed() => if changed.is_err() { return },
            }
        }
    }
}

/// Sets the deadline of a [`Stop`], unless it has an earlier one. Returns whether this is the first request.
pub(crate) fn request_stop(stop: &watch::Sender<Option<Instant>>, grace: Duration) -> bool {
    let (earlier, deadline) = (*stop.borrow(), Instant::now() + grace);
    if earlier.is_none_or(|earlier| deadline < earlier) {
        stop.send_replace(Some(deadline));
    }
    earlier.is_none()
}
