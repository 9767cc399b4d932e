//! The scripts that are running, so that they can be cancelled.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::results::Tab;

const SESSION_SCRIPTS_MAX: usize = 4;

/// At most one script for each browser tab.
#[derive(Default)]
pub(super) struct RunningScripts(Mutex<BTreeMap<Tab, Control>>);

/// Cancels one script.
#[derive(Clone, Default)]
pub(super) struct Control(watch::Sender<State>);

#[derive(Clone, Copy, Default)]
struct State {
    is_cancelled: bool,
    is_writing: bool,
}

/// Keeps a script listed until it is dropped.
pub(super) struct Registration {
    pub tab: Tab,
    pub control: Control,
    scripts: Arc<RunningScripts>,
}

impl RunningScripts {
    pub fn register(self: &Arc<Self>, tab: Tab) -> Result<Registration> {
        let mut running = self.0.lock();
        if running.contains_key(&tab) {
            return Err(Error::text(Code::Overloaded, "the last script of this page is still running")
                .hint("nothing was executed: try again when it has finished"));
        }
        if running.keys().filter(|other| other.session == tab.session).count() >= SESSION_SCRIPTS_MAX {
            let text = format!("a session runs at most {SESSION_SCRIPTS_MAX} scripts at once");
            return Err(
                Error::text(Code::Overloaded, text).hint("nothing was executed: cancel one in another tab")
            );
        }
        let control = Control::default();
        running.insert(tab.clone(), control.clone());
        Ok(Registration { tab, control, scripts: Arc::clone(self) })
    }

    pub fn find(&self, tab: &Tab) -> Option<Control> {
        self.0.lock().get(tab).cloned()
    }
}

impl Control {
    /// No further statement starts after this.
    pub fn cancel(&self) {
        self.0.send_modify(|state| state.is_cancelled = true);
    }

    /// Whether the statement that started last runs to its end in spite of [`Self::cancel`].
    pub fn is_writing(&self) -> bool {
        self.0.borrow().is_writing
    }

    /// Returns whether the next statement may start.
    pub fn begin_statement(&self, is_writing: bool) -> bool {
        self.0.send_if_modified(|state| {
            state.is_writing = if state.is_cancelled { state.is_writing } else { is_writing };
            !state.is_cancelled
        })
    }

    pub async fn cancelled(&self) {
        // This fails only without a sender, and `self` is one.
        let _ = self.0.subscribe().wait_for(|state| state.is_cancelled).await;
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.scripts.0.lock().remove(&self.tab);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tab(session: &str, id: usize) -> Tab {
        Tab { session: session.to_owned(), id: id.to_string() }
    }

    #[test]
    fn a_write_outlasts_the_cancel_but_nothing_follows_it() {
        let scripts = Arc::new(RunningScripts::default());
        let script = scripts.register(tab("a", 0)).unwrap();
        assert!(script.control.begin_statement(true));
        assert!(scripts.find(&tab("b", 0)).is_none());
        scripts.find(&tab("a", 0)).unwrap().cancel();
        assert!(!script.control.begin_statement(false));
        assert!(script.control.is_writing());
    }

    #[test]
    fn tabs_and_sessions_have_limits() {
        let scripts = Arc::new(RunningScripts::default());
        let mut running =
            Vec::from_iter((0..SESSION_SCRIPTS_MAX).map(|id| scripts.register(tab("a", id)).unwrap()));
        assert!(scripts.register(tab("a", 9)).is_err());
        assert!(scripts.register(tab("b", 0)).is_ok());
        running.pop();
        assert!(scripts.register(tab("a", 0)).is_err());
        assert!(scripts.register(tab("a", 9)).is_ok());
    }
}
