//! A QuickJS runtime with its limits of time and stack.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rquickjs::allocator::RustAllocator;
use rquickjs::{Context, Function, Runtime};
use rustix::time::{ClockId, clock_gettime};

use super::process::watchdog;
use super::program::Budget;

/// A quarter of a thread's stack. QuickJS counts it from where the runtime was created.
const STACK_BYTES: usize = 512 << 10;
/// The limit while a script is compiled. The longest script that the settings allow needs less.
const COMPILE_BYTES_MAX: usize = 64 << 20;

static HAS_LEAKED: AtomicBool = AtomicBool::new(false);

/// Whether a runtime could not be freed. Only the end of the process releases its memory.
pub(super) fn has_leaked() -> bool {
    HAS_LEAKED.load(Ordering::Relaxed)
}

/// A runtime. It must outlive its contexts and values.
pub(super) struct Heap {
    pub(super) runtime: Runtime,
    pub(super) timer: Rc<Timer>,
    /// The objects that rquickjs itself holds.
    own_objects: i64,
}

impl Heap {
    pub(super) fn new(has_rust_functions: bool) -> rquickjs::Result<Self> {
        let runtime = Runtime::new_with_alloc(RustAllocator)?;
        runtime.set_max_stack_size(STACK_BYTES);
        runtime.set_memory_limit(COMPILE_BYTES_MAX);
        let timer = Rc::new(Timer::default());
        let polled = Rc::clone(&timer);
        runtime.set_interrupt_handler(Some(Box::new(move || polled.poll())));
        if has_rust_functions {
            // rquickjs keeps the context of a runtime's first Rust function for ever. That must not be the script's.
            Context::base(&runtime)?.with(|ctx| Function::new(ctx, || ()).map(drop))?;
        }
        runtime.run_gc();
        let own_objects = runtime.memory_usage().obj_count;
        Ok(Self { runtime, timer, own_objects })
    }

    /// The result of `body`, or `None` if QuickJS has stopped it at the time limit. The heap must then be dropped.
    pub(super) fn run<T>(&self, budget: Budget, body: impl FnOnce() -> T) -> Option<T> {
        self.timer.reset(budget.time);
        let result = watchdog::limited(budget, body);
        (!self.timer.has_expired.get()).then_some(result)
    }

    /// Frees what only the runtime still holds, and returns whether that was everything.
    fn empty(&self) -> bool {
        // Promise jobs hold objects and cannot be discarded. Without time, memory and stack they fail, and queue no others.
        if self.runtime.is_job_pending() {
            // They can be run only through a context.
            self.runtime.set_memory_limit(usize::MAX);
            let Ok(context) = Context::base(&self.runtime) else { return false };
            self.timer.has_expired.set(true);
            self.runtime.set_memory_limit(1);
            self.runtime.set_max_stack_size(1);
            context.with(|ctx| while ctx.drain_jobs().is_err() {});
        }
        self.runtime.run_gc();
        self.runtime.memory_usage().obj_count <= self.own_objects
    }
}

impl Drop for Heap {
    fn drop(&mut self) {
        // QuickJS aborts the process when it frees a runtime with a leaked object, and its paths for running out of
        // memory may leak one.
        if !self.empty() {
            std::mem::forget(self.runtime.clone());
            HAS_LEAKED.store(true, Ordering::Relaxed);
        }
    }
}

/// Limits the CPU time of a call between its steps. Wall time would fail good scripts on an overloaded or suspended
/// machine.
#[derive(Default)]
pub(super) struct Timer {
    limit: Cell<Duration>,
    /// Set when QuickJS first polls the timer, so most calls read no clock.
    deadline: Cell<Option<Duration>>,
    has_expired: Cell<bool>,
}

impl Timer {
    fn reset(&self, limit: Duration) {
        self.limit.set(limit);
        self.deadline.set(None);
        self.has_expired.set(false);
    }

    fn poll(&self) -> bool {
        let now = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        let deadline = self.deadline.get().unwrap_or(now + self.limit.get());
        self.deadline.set(Some(deadline));
        self.has_expired.set(self.has_expired.get() || now >= deadline);
        self.has_expired.get()
    }
}
