//! One script in a QuickJS runtime of its own, so that it shares neither globals nor memory with another.

use std::cell::Cell;
use std::time::Duration;

use model::{Code, Error, Result};
use rquickjs::object::Property;
use rquickjs::{Coerced, Context, Ctx, FromJs, Function, Object, Persistent, Value};

use super::calendar;
use super::heap::Heap;
use super::json::{Numbers, Parser, Writer, text_member};
use super::program::{Input, Program, compiles_too_long, failed};
use super::result::{Failure, Reader, Returned, Shape, Unreadable};
use super::tbel::Library;

/// A sandbox whose script keeps more than this between calls is replaced.
const RETAINED_BYTES_MAX: usize = 256 << 10;
/// Compiling may take this long, even if a call may not.
const COMPILE_TIME_MIN: Duration = Duration::from_millis(500);
/// The file name that `eval` gives the script in stack traces.
const FILE: &str = "<input>";

/// A compiled script. The fields are dropped in this order.
pub(super) struct Sandbox {
    functions: Functions,
    context: Context,
    heap: Heap,
    /// The memory in use before the first call.
    base_bytes: usize,
    call_bytes: usize,
    has_faulted: Cell<bool>,
}

#[derive(Clone)]
struct Functions {
    script: Persistent<Function<'static>>,
    /// See [`Parser::support`].
    support: Persistent<Function<'static>>,
}

impl Sandbox {
    pub(super) fn new(program: &Program) -> Result<Self> {
        let internal = |error| Error::internal(format_args!("cannot start the script engine: {error}"));
        let has_rust_functions = program.has_intl || program.library.is_some_and(Library::has_rust_functions);
        let heap = Heap::new(has_rust_functions).map_err(internal)?;
        let context = Context::full(&heap.runtime).map_err(internal)?;
        let functions = context.with(|ctx| {
            let compile =
                || load(&ctx, program).map_err(|error| Thrown::catch(&ctx, &error).describe(program));
            heap.run(program.budget(program.timeout().max(COMPILE_TIME_MIN)), compile)
        });
        let functions = functions
            .ok_or_else(compiles_too_long)?
            .map_err(|problem| Error::with(Code::ScriptSyntax, problem))?;
        let base_bytes = usize::try_from(heap.runtime.memory_usage().malloc_size).unwrap_or(0);
        let call_bytes = program.limits.max_memory_bytes as usize;
        heap.runtime.set_memory_limit(base_bytes + call_bytes);
        // Otherwise unreachable cycles could count as retained memory.
        heap.runtime.set_gc_threshold(base_bytes + RETAINED_BYTES_MAX / 4);
        Ok(Self { functions, context, heap, base_bytes, call_bytes, has_faulted: Cell::new(false) })
    }

    pub(super) fn call(
        &self,
        program: &Program,
        shape: Shape,
        message: &Input<'_>,
    ) -> Result<Returned, Failure> {
        let budget = program.budget(program.timeout());
        let outcome =
            self.context.with(|ctx| self.heap.run(budget, || self.evaluate(&ctx, program, shape, message)));
        outcome.unwrap_or_else(|| {
            self.has_faulted.set(true);
            Err(Failure::Fault(program.out_of_time()))
        })
    }

    fn evaluate(
        &self,
        ctx: &Ctx<'_>,
        program: &Program,
        shape: Shape,
        message: &Input<'_>,
    ) -> Result<Returned, Failure> {
        let numbers = match program.library {
            Some(library) => Numbers::Typed { tells_types: library.tells_types },
            None if shape.has_numbers() => Numbers::Restored,
            None => Numbers::Rounded,
        };
        let parser = Parser { ctx, numbers, support: &self.functions.support };
        // The sender chooses the arguments, so a failure here does not count against the script.
        let ([data, metadata, kind], writer) = arguments(parser, program, message).map_err(|error| {
            let problem = Thrown::catch(ctx, &error).text;
            Failure::Exception(failed(format_args!("cannot pass the message to it: {problem}")))
        })?;
        let value = self.functions.script.clone().restore(ctx).and_then(|function| match program.library {
            Some(_) => function.call((data, metadata, kind, message.data.contains("null"))),
            None => function.call((data, metadata, kind)),
        });
        let mut reader = Reader::new(parser, writer, message, program.limits.max_result_chars);
        match value.map_err(Into::into).and_then(|value| shape.read(value, &mut reader)) {
            Ok(result) => Ok(result),
            Err(Unreadable::Invalid(error)) => Err(Failure::Exception(error)),
            Err(Unreadable::Engine(error)) => Err(self.failure(ctx, program, &error)),
        }
    }

    fn failure(&self, ctx: &Ctx<'_>, program: &Program, error: &rquickjs::Error) -> Failure {
        let thrown = Thrown::catch(ctx, error);
        let max_memory_bytes = program.limits.max_memory_bytes;
        let fault = if thrown.kind == ThrownKind::Null {
            failed(format_args!("it threw null, or it needs more than {max_memory_bytes} bytes of memory")).hint(
                "throw an Error instead of null; otherwise build smaller values, or raise executor.script.max_memory_bytes",
            )
        } else if thrown.kind == ThrownKind::Object && thrown.text.starts_with("InternalError: ") {
            program.out_of_memory()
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

fn load<'js>(ctx: &Ctx<'js>, program: &Program) -> rquickjs::Result<Functions> {
    // Unlike `Ctx::eval`, this does not force strict mode. The lockdown removes it.
    let eval: Function<'js> = ctx.globals().get("eval")?;
    let support: Function<'js> = match program.library {
        Some(library) => library.install(ctx)?,
        None => {
            ctx.eval::<(), _>(include_str!("lockdown.js"))?;
            ctx.eval(include_str!("integers.js"))?
        }
    };
    if program.has_intl {
        ctx.eval::<Function<'js>, _>(include_str!("intl.js"))?.call::<_, ()>((calendar::load(ctx)?,))?;
    }
    let script = eval.call::<_, Function<'js>>((program.function.as_str(),))?;
    Ok(Functions { script: Persistent::save(ctx, script), support: Persistent::save(ctx, support) })
}

fn arguments<'js>(
    parser: Parser<'_, 'js>,
    program: &Program,
    message: &Input<'_>,
) -> rquickjs::Result<([Value<'js>; 3], Writer<'js>)> {
    let (ctx, [reads_data, reads_metadata, reads_kind]) = (parser.ctx, program.reads);
    let unread = || Value::new_undefined(ctx.clone());
    let (data, writer) = if reads_data { parser.parse(message.data)? } else { (unread(), Writer::default()) };
    let kind = if reads_kind { string(ctx, message.kind)? } else { unread() };
    if !reads_metadata {
        return Ok(([data, unread(), kind], writer));
    }
    let metadata = Object::new(ctx.clone())?;
    for &(key, value) in &message.metadata {
        // An assignment would lose the key `__proto__`.
        metadata.prop(key, Property::from(value).writable().enumerable().configurable())?;
    }
    Ok(([data, metadata.into_value(), kind], writer))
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
        let stack = value.as_object().and_then(|error| text_member(error, "stack"));
        let text = Coerced::<rquickjs::String<'_>>::from_js(ctx, value);
        let text = text.and_then(|text| text.0.to_string());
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

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;
    use crate::script::{Language, Script, Signature};
    use crate::script_settings::ScriptSettings;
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
            let program = Script::new(source, language, Signature::Message, &limits).unwrap().program;
            let sandbox = Sandbox::new(&program).unwrap();
            drop(sandbox.call(&program, Shape::Boolean, &Input::of(&message("{}"), &program)));
            // The runtime's interrupt handler holds the timer.
            let timer = Rc::downgrade(&sandbox.heap.timer);
            drop(sandbox);
            assert_eq!(timer.strong_count(), 0, "{source}");
        }
    }
}
