//! The sandboxes of a script process. A QuickJS runtime cannot move between threads.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use model::Result;

use super::program::Program;
use super::sandbox::Sandbox;

/// The most sandboxes of one process. The least recently used one makes room.
pub(super) const SANDBOXES_MAX: usize = 512;

thread_local! {
    static CACHE: RefCell<Cache> = RefCell::default();
}

#[derive(Default)]
struct Cache {
    /// By the address of the program, which is not reused while the entry has its weak reference.
    entries: BTreeMap<usize, Entry>,
    calls: u64,
}

struct Entry {
    program: Weak<Program>,
    sandbox: Sandbox,
    last_call: u64,
}

/// Calls `run` with the sandbox for `program`.
pub(super) fn with_sandbox<T>(program: &Arc<Program>, run: impl FnOnce(&Sandbox) -> T) -> Result<T> {
    CACHE.with_borrow_mut(|cache| {
        let key = Arc::as_ptr(program).addr();
        cache.calls += 1;
        let last_call = cache.calls;
        let entry = if let Some(entry) = cache.entries.get_mut(&key) {
            entry
        } else {
            cache.make_room();
            let entry =
                Entry { program: Arc::downgrade(program), sandbox: Sandbox::new(program)?, last_call };
            cache.entries.entry(key).or_insert(entry)
        };
        entry.last_call = last_call;
        let outcome = run(&entry.sandbox);
        if !entry.sandbox.is_reusable() {
            cache.entries.remove(&key);
        }
        Ok(outcome)
    })
}

impl Cache {
    fn make_room(&mut self) {
        self.entries.retain(|_, entry| entry.program.strong_count() > 0);
        if self.entries.len() >= SANDBOXES_MAX
            && let Some((&oldest, _)) = self.entries.iter().min_by_key(|(_, entry)| entry.last_call)
        {
            self.entries.remove(&oldest);
        }
    }
}

#[cfg(test)]
pub(super) fn len() -> usize {
    CACHE.with_borrow(|cache| cache.entries.len())
}
