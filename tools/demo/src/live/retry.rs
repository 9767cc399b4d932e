//! Reports the failures of a writer or consumer, once for each cause.

use std::time::Duration;

use model::{Code, Error};

use crate::screen::Screen;

const PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Retry<'a> {
    name: String,
    screen: &'a Screen,
    /// The failure that was reported last, until a success follows.
    reported: Option<Code>,
}

impl<'a> Retry<'a> {
    pub(super) const fn new(name: String, screen: &'a Screen) -> Self {
        Self { name, screen, reported: None }
    }

    pub(super) fn succeeded(&mut self) {
        if self.reported.take().is_some() {
            self.screen.print(format_args!("note: {} has resumed", self.name));
        }
    }

    /// Reports `error` and waits. Returns whether to try again.
    pub(super) async fn pause_after(&mut self, error: &Error) -> bool {
        // Repeated logins with an old password would delay the logins of the visitor who changed it.
        if error.code() == Code::AuthFailure {
            self.screen
                .print(format_args!("note: {} has stopped, because root's password has changed", self.name));
            return false;
        }
        if self.reported.replace(error.code()) != Some(error.code()) {
            let (name, seconds) = (&self.name, PAUSE.as_secs());
            self.screen.print(format_args!(
                "note: {name} failed and retries every {seconds} s: {}",
                error.message()
            ));
        }
        tokio::time::sleep(PAUSE).await;
        true
    }
}
