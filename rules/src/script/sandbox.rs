//! One script in a QuickJS runtime of its own, so that it shares neither globals nor memory with another.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use model::rules::Message;
use model::{Code, Error, Result};
use rquickjs::context::EvalOptions;
use rquickjs::object::Property;
use rquickjs::{Coerced, Context, Ctx, FromJs, Function, Object, Persistent, Runtime, Value};
use rustix::time::{ClockId, clock_gettime};

use super::result::{Reader, ScriptResult, Unreadable};
use super::tbel::Library;
use super::{ScriptSettings, failed};

/// A quarter of a thread's stack. QuickJS counts it from where the runtime was created.
const STACK_BYTES: usize = 512 << 10;
/// A sandbox whose script keeps more than this between calls is replaced.
const RETAINED_BYTES_MAX: usize = 256 << 10;
/// The limit while a script is compiled. The longest script that the settings allow needs less.
const COMPILE_BYTES_MAX: usize = 64 << 20;
/// The script's file name in stack traces.
const FILE: &str = "<script>";

/// What a sandbox is built from.
pub(super) struct Program {
    /// A JavaScript function expression. Its second line is the script's first.
    pub(super) function: String,
    /// Present for a translated TBEL script.
    pub(super) library: Option<Library>,
    /// Which of the three arguments it may read.
    pub(super) reads: [bool; 3],
    pub(super) limits: ScriptSettings,
}

/// Why a call has no result.
pub(super) enum Failure {
    /// The script exceeded the time, memory or stack limit.
    Fault(Error),
    /// It threw an exception, or its arguments or its result are not valid.
    Exception(Error),
}

/// A compiled script. The fields are dropped in this order.
pub(super) struct Sandbox {
    function: Persistent<Function<'static>>,
    context: Context,
    heap: Heap,
    /// The memory in use before the first call.
    base_bytes: usize,
    call_bytes: usize,
    has_faulted: Cell<bool>,
}

impl Sandbox {
    pub(super) fn new(program: &Program) -> Result<Self> {
        let internal = |error| Error::internal(format_args!("cannot start the script engine: {error}"));
        let heap = Heap::new(program).map_err(internal)?;
        let context = Context::full(&heap.runtime).map_err(internal)?;
        let function = context.with(|ctx| {
            let function = load(&ctx, program).map(|function| Persistent::save(&ctx, function));
            function.map_err(|error| {
                Error::with(Code::ScriptSyntax, Thrown::catch(&ctx, &error).describe(program))
            })
        })?;
        let base_bytes = usize::try_from(heap.runtime.memory_usage().malloc_size).unwrap_or(0);
        let call_bytes = program.limits.max_memory_bytes as usize;
        heap.runtime.set_memory_limit(base_bytes + call_bytes);
        // Otherwise unreachable cycles could count as retained memory.
        heap.runtime.set_gc_threshold(base_bytes + RETAINED_BYTES_MAX / 4);
        Ok(Self { function, context, heap, base_bytes, call_bytes, has_faulted: Cell::new(false) })
    }

    pub(super) fn call<T: ScriptResult>(&self, program: &Program, message: &Message) -> Result<T, Failure> {
        self.heap.timer.reset();
        self.context.with(|ctx| {
            // The sender chooses the arguments, so a failure here does not count against the script.
            let [data, metadata, kind] = arguments(&ctx, program, message).map_err(|error| {
                let problem = Thrown::catch(&ctx, &error).text;
                Failure::Exception(failed(format_args!("cannot pass the message to it: {problem}")))
            })?;
            let value = self.function.clone().restore(&ctx).and_then(|function| match program.library {
                Some(_) => function.call((data, metadata, kind, message.data.contains("null"))),
                None => function.call((data, metadata, kind)),
            });
            let mut reader = Reader::new(&ctx, message, program.limits.max_result_chars);
            match value.map_err(Into::into).and_then(|value| T::read(value, &mut reader)) {
                Ok(result) => Ok(result),
                Err(Unreadable::Invalid(error)) => Err(Failure::Exception(error)),
                Err(Unreadable::Engine(error)) => Err(self.failure(&ctx, program, &error)),
            }
        })
    }

    fn failure(&self, ctx: &Ctx<'_>, program: &Program, error: &rquickjs::Error) -> Failure {
        let thrown = Thrown::catch(ctx, error);
        let ScriptSettings { timeout_ms, max_memory_bytes, .. } = program.limits;
        let fault = if self.heap.timer.has_expired.get() {
            failed(format_args!("it ran longer than {timeout_ms} ms"))
                .hint("look for an endless loop, or raise executor.script.timeout_ms")
        } else if thrown.kind == ThrownKind::Null {
            failed(format_args!("it threw null, or it needs more than {max_memory_bytes} bytes of memory")).hint(
                "throw an Error instead of null; otherwise build smaller values, or raise executor.script.max_memory_bytes",
            )
        } else if thrown.kind == ThrownKind::Object && thrown.text.starts_with("InternalError: ") {
            failed(format_args!("it needs more than {max_memory_bytes} bytes of memory"))
                .hint("build smaller values, or raise executor.script.max_memory_bytes")
        } else if thrown.kind == ThrownKind::Object
            && thrown.text == "RangeError: Maximum call stack size exceeded"
        {
            failed("stack overflow").hint("look for an endless recursion")
        } else {
            return Failure::Exception(failed(thrown.describe(program)));
        };
        self.has_faulted.set(true);
        Failure::Fault(fault)
    }

    /// Whether the next call would have its full memory, and no half-finished work of this one.
    pub(super) fn is_reusable(&self) -> bool {
        let runtime = &self.heap.runtime;
        if self.has_faulted.get() || runtime.is_job_pending() {
            return false;
        }
        // `memory_usage` walks the heap. An allocation under a lower limit answers in constant time.
        runtime.set_memory_limit(self.base_bytes + RETAINED_BYTES_MAX);
        let has_room = self
            .context
            .with(|ctx| rquickjs::String::from_str(ctx.clone(), "probe").map_err(|_| ctx.catch()).is_ok());
        runtime.set_memory_limit(self.base_bytes + self.call_bytes);
        has_room
    }
}

fn load<'js>(ctx: &Ctx<'js>, program: &Program) -> rquickjs::Result<Function<'js>> {
    match &program.library {
        Some(library) => library.install(ctx)?,
        None => ctx.eval(include_str!("lockdown.js"))?,
    }
    let mut options = EvalOptions::default();
    options.strict = program.library.is_some();
    options.filename = Some(FILE.to_owned());
    ctx.eval_with_options(program.function.as_str(), options)
}

fn arguments<'js>(ctx: &Ctx<'js>, program: &Program, message: &Message) -> rquickjs::Result<[Value<'js>; 3]> {
    let [reads_data, reads_metadata, reads_kind] = program.reads;
    let unread = || Value::new_undefined(ctx.clone());
    let data = if reads_data { parse_data(ctx, &message.data)? } else { unread() };
    let kind = if reads_kind { string(ctx, &message.kind)? } else { unread() };
    if !reads_metadata {
        return Ok([data, unread(), kind]);
    }
    let metadata = Object::new(ctx.clone())?;
    for (key, value) in message.metadata.iter() {
        // An assignment would lose the key `__proto__`.
        metadata.prop(key, Property::from(value).writable().enumerable().configurable())?;
    }
    Ok([data, metadata.into_value(), kind])
}

/// The value of JSON data, and otherwise its text.
pub(super) fn parse_data<'js>(ctx: &Ctx<'js>, data: &str) -> rquickjs::Result<Value<'js>> {
    // The spare byte is for the terminator that rquickjs appends.
    let mut bytes = Vec::with_capacity(data.len() + 1);
    bytes.extend_from_slice(data.as_bytes());
    match ctx.json_parse(bytes) {
        Err(rquickjs::Error::InvalidString(_)) => string(ctx, data),
        Err(rquickjs::Error::Exception) => {
            let thrown = ctx.catch();
            let name = thrown.as_object().and_then(|error| error.get::<_, String>("name").ok());
            if name.as_deref() == Some("SyntaxError") { string(ctx, data) } else { Err(ctx.throw(thrown)) }
        }
        other => other,
    }
}

fn string<'js>(ctx: &Ctx<'js>, text: &str) -> rquickjs::Result<Value<'js>> {
    rquickjs::String::from_str(ctx.clone(), text).map(rquickjs::String::into_value)
}

/// An exception, as text.
struct Thrown {
    text: String,
    kind: ThrownKind,
    /// The line and the column in [`Program::function`].
    place: Option<(u32, u32)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ThrownKind {
    /// QuickJS throws `null` when it has no memory for an error object. It keeps no record of the refused allocation,
    /// so this cannot be told from a script's `throw null`.
    Null,
    Object,
    Other,
}

impl Thrown {
    fn catch(ctx: &Ctx<'_>, error: &rquickjs::Error) -> Self {
        if !ctx.has_exception() {
            return Self { text: error.to_string(), kind: ThrownKind::Other, place: None };
        }
        let value = ctx.catch();
        let kind = match value.as_object() {
            Some(_) => ThrownKind::Object,
            None if value.is_null() => ThrownKind::Null,
            None => ThrownKind::Other,
        };
        let stack = value.as_object().and_then(|error| error.get::<_, String>("stack").ok());
        let text = Coerced::<String>::from_js(ctx, value).map(|text| text.0);
        // Both conversions can run the script's code, which can throw again.
        ctx.catch();
        let place = stack.and_then(|stack| {
            let mut numbers = stack.split_once(FILE)?.1.split([':', ')', '\n']).skip(1).map(str::parse);
            Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
        });
        Self { text: text.unwrap_or_else(|_| "an exception without a text".to_owned()), kind, place }
    }

    fn describe(&self, program: &Program) -> String {
        let text = &self.text;
        match self.place {
            // The translation of TBEL keeps lines, but not columns.
            Some((line @ 2.., _)) if program.library.is_some() => format!("line {}: {text}", line - 1),
            Some((line @ 2.., column)) => format!("line {}, column {column}: {text}", line - 1),
            _ => text.clone(),
        }
    }
}

/// Limits the CPU time of a call. Wall time would fail good scripts on an overloaded or suspended machine.
struct Timer {
    limit: Duration,
    /// Set when QuickJS first polls the timer, so most calls read no clock.
    deadline: Cell<Option<Duration>>,
    has_expired: Cell<bool>,
}

impl Timer {
    fn reset(&self) {
        self.deadline.set(None);
        self.has_expired.set(false);
    }

    fn poll(&self) -> bool {
        let now = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        let deadline = self.deadline.get().unwrap_or(now + self.limit);
        self.deadline.set(Some(deadline));
        self.has_expired.set(self.has_expired.get() || now >= deadline);
        self.has_expired.get()
    }
}

/// A runtime. It must outlive its contexts.
struct Heap {
    runtime: Runtime,
    timer: Rc<Timer>,
    /// The objects that rquickjs itself holds.
    own_objects: i64,
}

impl Heap {
    fn new(program: &Program) -> rquickjs::Result<Self> {
        let runtime = Runtime::new()?;
        runtime.set_max_stack_size(STACK_BYTES);
        runtime.set_memory_limit(COMPILE_BYTES_MAX);
        let limit = Duration::from_millis(program.limits.timeout_ms.into());
        let timer = Rc::new(Timer { limit, deadline: Cell::new(None), has_expired: Cell::new(false) });
        let polled = Rc::clone(&timer);
        runtime.set_interrupt_handler(Some(Box::new(move || polled.poll())));
        if program.library.is_some_and(|library| library.has_geofencing) {
            // rquickjs keeps the context of a runtime's first Rust function for ever. That must not be the script's.
            Context::base(&runtime)?.with(|ctx| Function::new(ctx, || ()).map(drop))?;
        }
        runtime.run_gc();
        let own_objects = runtime.memory_usage().obj_count;
        Ok(Self { runtime, timer, own_objects })
    }
}

impl Drop for Heap {
    fn drop(&mut self) {
        // Promise jobs hold objects and cannot be discarded. Without time and memory they fail, and queue no others.
        self.timer.has_expired.set(true);
        self.runtime.set_memory_limit(1);
        while !matches!(
            self.runtime.execute_pending_job().map_err(|job| job.0.with(|ctx| drop(ctx.catch()))),
            Ok(false)
        ) {}
        self.runtime.run_gc();
        // QuickJS aborts the process when it frees a runtime with a leaked object, and its paths for running out of
        // memory may leak one. This also runs while a thread exits, when logging is not safe.
        if self.runtime.memory_usage().obj_count > self.own_objects {
            std::mem::forget(self.runtime.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::{Language, Script, Signature};
    use crate::testing::message;

    #[test]
    fn dropping_a_sandbox_frees_its_runtime() {
        for (language, source) in [
            (Language::JavaScript, "kept = {msg}; kept.self = kept; return true;"),
            (Language::JavaScript, "(function f() { Promise.resolve().then(f); })(); import('x');"),
            (Language::JavaScript, "(async () => { await 1; for (;;) {} })(); for (;;) {}"),
            (Language::JavaScript, "for (all = [];;) all.push({});"),
            (Language::JavaScript, "(function f() { f(); })();"),
            (Language::Tbel, "msg.size() > 0 || isInsidePolygon(1, 1, '[[0,0],[0,2],[2,2]]')"),
        ] {
            let limits =
                ScriptSettings { timeout_ms: 20, max_memory_bytes: 1 << 20, ..ScriptSettings::default() };
            let program = Script::compile(source, language, Signature::Message, &limits).unwrap().program;
            let sandbox = Sandbox::new(&program).unwrap();
            drop(sandbox.call::<bool>(&program, &message("{}")));
            // The runtime's interrupt handler holds the timer.
            let timer = Rc::downgrade(&sandbox.heap.timer);
            drop(sandbox);
            assert_eq!(timer.strong_count(), 0, "{source}");
        }
    }
}
