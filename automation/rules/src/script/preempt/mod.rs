//! Stops a script that QuickJS cannot stop.
//!
//! QuickJS asks for the time only every 10,000 steps, and one step can take minutes: `new Array(1e9).join('')`, or the
//! digits of a huge BigInt. So a timer's signal ends the call in two stages:
//!
//! 1. At the limit, the runtime loses its memory and its stack. No function can start, and most scripts fail at once.
//! 2. A tick later, the thread jumps back to [`run`]. The runtime is then in no defined state: it must not be used or
//!    freed again, and its [`Blocks`] are released as a whole.
//!
//! The jump is made only from [`interruptible`] code. docs/decisions/0032-script-time-limit.md has the reasons.

#![expect(unsafe_code, reason = "nothing else stops a built-in function of QuickJS")]

mod memory;

use std::ffi::{c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;
use std::{io, mem, thread};

use rquickjs::{Ctx, qjs};

pub(super) use self::memory::Blocks;

type Callback = unsafe extern "C" fn(*mut c_void);

unsafe extern "C" {
    safe fn tidemark_script_timer_create() -> c_int;
    safe fn tidemark_script_timer_delete();
    fn tidemark_script_run(
        limit_ns: i64,
        expire: Callback,
        runtime: *mut c_void,
        body: Callback,
        argument: *mut c_void,
    ) -> c_int;
    fn tidemark_script_set_interruptible(is_interruptible: c_int) -> c_int;
}

const IN_TIME: c_int = 0;
const ABANDONED: c_int = 2;

/// How [`run`] ended.
pub(super) enum Ending<T> {
    InTime(T),
    /// The runtime has no memory and no stack left, but can be freed.
    Expired,
    /// The caller must see to it that no value of the runtime is freed.
    Abandoned,
}

struct Call<F, T> {
    body: Option<F>,
    result: Option<thread::Result<T>>,
}

/// Calls `body`, which uses the runtime of `ctx`, for at most `limit` of CPU time and a few ticks.
///
/// If it is abandoned, what it owns is leaked. So it must hold no lock, and calls must not nest.
pub(super) fn run<F: FnOnce() -> T, T>(ctx: &Ctx<'_>, limit: Duration, body: F) -> Ending<T> {
    thread_local! {
        static TIMER: ThreadTimer = ThreadTimer::create();
    }
    TIMER.with(|_| ());
    let mut call = Call { body: Some(body), result: None };
    let limit_ns = i64::try_from(limit.as_nanos()).unwrap_or(i64::MAX / 2);
    // SAFETY: `ctx` keeps the runtime alive, and `enter` gets the `Call` that it expects.
    let state = unsafe {
        let runtime = qjs::JS_GetRuntime(ctx.as_raw().as_ptr());
        tidemark_script_run(limit_ns, expire, runtime.cast(), enter::<F, T>, (&raw mut call).cast())
    };
    if state == ABANDONED {
        mem::forget(call);
        return Ending::Abandoned;
    }
    match call.result {
        Some(Err(panic)) => resume_unwind(panic),
        Some(Ok(result)) if state == IN_TIME => Ending::InTime(result),
        _ => Ending::Expired,
    }
}

unsafe extern "C" fn enter<F: FnOnce() -> T, T>(call: *mut c_void) {
    // SAFETY: `run` passes its own `Call`, and does not use it meanwhile.
    let call = unsafe { &mut *call.cast::<Call<F, T>>() };
    call.result = call.body.take().map(|body| catch_unwind(AssertUnwindSafe(body)));
}

/// Runs in the signal handler.
unsafe extern "C" fn expire(runtime: *mut c_void) {
    // SAFETY: the runtime belongs to this thread, and both functions only store numbers in it.
    unsafe {
        qjs::JS_SetMemoryLimit(runtime.cast(), 1);
        qjs::JS_SetMaxStackSize(runtime.cast(), 1);
    }
}

/// Calls `engine`, which may be left at any instruction. It must be one call into QuickJS that uses neither Rust's
/// allocator nor a lock.
pub(super) fn interruptible<T>(engine: impl FnOnce() -> T) -> T {
    with_setting(true, engine)
}

/// Calls `host` to its end. Every Rust function that QuickJS calls must do its work in here.
pub(super) fn uninterruptible<T>(host: impl FnOnce() -> T) -> T {
    with_setting(false, host)
}

fn with_setting<T>(is_interruptible: bool, work: impl FnOnce() -> T) -> T {
    // SAFETY: this jumps only inside `run`, whose stack frame is then still there.
    let previous = unsafe { tidemark_script_set_interruptible(is_interruptible.into()) };
    let result = work();
    // SAFETY: as above.
    unsafe { tidemark_script_set_interruptible(previous) };
    result
}

struct ThreadTimer;

impl ThreadTimer {
    fn create() -> Self {
        let number = tidemark_script_timer_create();
        if number != 0 {
            let error = io::Error::from_raw_os_error(number);
            tracing::warn!(%error, "cannot create a timer, so a built-in function can outlast a script's time limit");
        }
        Self
    }
}

impl Drop for ThreadTimer {
    fn drop(&mut self) {
        tidemark_script_timer_delete();
    }
}
