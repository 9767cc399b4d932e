//! Runs the JavaScript and TBEL scripts of nodes, within limits and without I/O.
//!
//! The engine runs only in the child processes of `process`.

mod batcher;
mod cache;
mod calendar;
mod heap;
mod json;
mod numbers;
mod process;
mod result;
mod sandbox;
mod tbel;
#[cfg(test)]
mod tests;
mod throttle;
mod trial;

use std::sync::Arc;
use std::time::Duration;

use model::rules::Message;
use model::{Code, Error, Result};
use tokio::time::Instant;

pub(crate) use self::batcher::Batcher;
pub use self::process::serve_if_script_process;
use self::process::{Answer, Call, pool};
pub(crate) use self::result::{Change, Relations, ScriptResult};
use self::result::{Returned, Shape};
use self::sandbox::{Failure, Program};
use self::throttle::Throttle;
pub(crate) use self::trial::test_script;
use crate::script_settings::ScriptSettings;

/// The names of a script's parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signature {
    /// `msg`, `metadata`, `msgType`.
    Message,
    /// `prevMsg`, `prevMetadata`, `prevMsgType`.
    Generator,
}

impl Signature {
    const fn parameters(self) -> [&'static str; 3] {
        match self {
            Self::Message => ["msg", "metadata", "msgType"],
            Self::Generator => ["prevMsg", "prevMetadata", "prevMsgType"],
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Language {
    JavaScript,
    Tbel,
}

impl Language {
    pub(crate) const CHOICES: &[(&str, Self)] = &[("JS", Self::JavaScript), ("TBEL", Self::Tbel)];
}

/// A script. Any thread can call it.
#[derive(Clone)]
pub(crate) struct Script {
    program: Arc<Program>,
    throttle: Arc<Throttle>,
}

impl Script {
    /// Like [`Self::new`], and blocks until a script process has compiled it.
    pub(crate) fn compile(
        source: &str,
        language: Language,
        signature: Signature,
        limits: &ScriptSettings,
    ) -> Result<Self> {
        let script = Self::new(source, language, signature, limits)?;
        script.run_apart(None)?;
        Ok(script)
    }

    /// Checks the length, and translates TBEL. A process compiles the result at its first call.
    pub(crate) fn new(
        source: &str,
        language: Language,
        signature: Signature,
        limits: &ScriptSettings,
    ) -> Result<Self> {
        if exceeds(&[source], limits.max_body_chars) {
            let problem = format_args!("it is longer than {} characters", limits.max_body_chars);
            let error = Error::with(Code::ScriptSyntax, problem);
            return Err(error.hint("shorten it, or raise executor.script.max_body_chars"));
        }
        let parameters = signature.parameters();
        let (function, library) = match language {
            Language::JavaScript => (format!("(function({}) {{\n{source}\n}})", parameters.join(", ")), None),
            Language::Tbel => tbel::translate(source, parameters).map(|(js, library)| (js, Some(library)))?,
        };
        let reads = parameters.map(|name| may_read(source, name));
        let has_intl = library.is_none() && (source.contains("toLocale") || source.contains("Intl"));
        let program = Arc::new(Program { function, library, has_intl, reads, limits: *limits });
        Ok(Self { program, throttle: Arc::default() })
    }

    /// Whether it may read the message's type.
    pub(crate) fn reads_type(&self) -> bool {
        let [.., reads_type] = self.program.reads;
        reads_type
    }

    /// Returns true once after consecutive faults have slowed it down.
    pub(crate) fn take_slowdown_report(&self) -> bool {
        self.throttle.take_report()
    }

    /// Runs the script, and converts its result. It blocks, so nodes use a [`Batcher`].
    fn call<T: ScriptResult>(&self, message: &Message) -> Result<T> {
        self.check_arguments(message)?;
        convert(self.run_apart(Some((T::SHAPE, message.clone())))?)
    }

    fn run_apart(&self, input: Option<(Shape, Message)>) -> Result<Returned> {
        let answer = pool::run_apart(&[Call { script: self.clone(), input }])?.pop();
        let answer = answer.ok_or_else(|| Error::internal("a script process gave no answer"))?;
        answer.map_err(|(Failure::Fault(error) | Failure::Exception(error))| error)
    }

    /// Counts a fault, or ends a series of them. The batch of the call has taken `elapsed`.
    fn settle(&self, answer: Answer, elapsed: Duration) -> Result<Returned> {
        let Err(Failure::Fault(error)) = answer else {
            self.throttle.reset();
            return answer.map_err(|(Failure::Fault(error) | Failure::Exception(error))| error);
        };
        // Any further time was spent waiting for a process or a core.
        let time = elapsed.min(self.program.timeout());
        let is_slowed = self.throttle.count_fault(time, &self.program.limits, Instant::now());
        Err(if is_slowed { error.about("slowed down after consecutive faults") } else { error })
    }

    fn check_arguments(&self, message: &Message) -> Result<()> {
        let limit = self.program.limits.max_arguments_chars;
        if argument_bytes(message) > limit as usize
            && exceeds(&Vec::from_iter(argument_texts(message)), limit)
        {
            let error = failed(format_args!("the message is longer than {limit} characters"));
            return Err(error.hint("send smaller messages, or raise executor.script.max_arguments_chars"));
        }
        Ok(())
    }
}

fn convert<T: ScriptResult>(returned: Returned) -> Result<T> {
    T::of(returned)
        .ok_or_else(|| Error::internal("a script process returned another type than was asked for"))
}

fn argument_texts(message: &Message) -> impl Iterator<Item = &str> {
    message.metadata.iter().flat_map(|(key, value)| [key, value]).chain([&*message.data, &*message.kind])
}

fn argument_bytes(message: &Message) -> usize {
    argument_texts(message).map(str::len).sum()
}

/// Whether `source` may use the parameter `name`. An argument that it cannot use is not built.
fn may_read(source: &str, name: &str) -> bool {
    let mut words = source.split(|c: char| !c.is_ascii_alphanumeric());
    // An identifier can be spelled with Unicode escapes.
    source.contains("\\u") || words.any(|word| word == name || word == "arguments")
}

/// Whether `texts` have more than `limit` characters in total.
fn exceeds(texts: &[&str], limit: u32) -> bool {
    texts.iter().map(|text| text.chars().count()).sum::<usize>() > limit as usize
}

fn failed(problem: impl std::fmt::Display) -> Error {
    Error::with(Code::ScriptFailed, problem)
}
