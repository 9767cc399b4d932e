//! Runs the JavaScript and TBEL scripts of nodes, within limits and without I/O.

mod cache;
mod calendar;
mod heap;
mod json;
mod numbers;
mod preempt;
mod result;
mod sandbox;
mod tbel;
#[cfg(test)]
mod tests;
mod trial;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use model::rules::Message;
use model::{Code, Error, Result};
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) use self::result::{Change, Relations, ScriptResult};
use self::sandbox::{Failure, Program, Sandbox};
pub(crate) use self::trial::test_script;
use crate::node::Setup;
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
enum Language {
    JavaScript,
    Tbel,
}

impl Language {
    const CHOICES: &[(&str, Self)] = &[("JS", Self::JavaScript), ("TBEL", Self::Tbel)];
}

/// A script that compiles. Any thread can call it.
pub(crate) struct Script {
    program: Arc<Program>,
    /// The consecutive calls that have exceeded the time, memory or stack limit.
    faults: AtomicU32,
    refused_until: Mutex<Option<Instant>>,
}

impl Script {
    /// Reads `scriptLang` and the script of that language, which is required.
    pub(crate) fn of_config(
        setup: &mut Setup<'_>,
        js_key: &str,
        tbel_key: &str,
        signature: Signature,
    ) -> Result<Self> {
        Self::read(setup, [js_key, tbel_key], signature, None)
    }

    /// Like [`Self::of_config`], but a configuration with neither script gets `default_js`.
    pub(crate) fn of_config_or(
        setup: &mut Setup<'_>,
        js_key: &str,
        tbel_key: &str,
        signature: Signature,
        default_js: &str,
    ) -> Result<Self> {
        Self::read(setup, [js_key, tbel_key], signature, Some(default_js))
    }

    fn read(
        setup: &mut Setup<'_>,
        keys: [&str; 2],
        signature: Signature,
        default_js: Option<&str>,
    ) -> Result<Self> {
        let ([js_key, tbel_key], config) = (keys, &mut *setup.config);
        let (js, tbel) = (config.text(js_key)?, config.text(tbel_key)?);
        // Files that are older than TBEL have no `scriptLang`.
        let implied = if js.is_some() { Language::JavaScript } else { Language::Tbel };
        let language = config.choice("scriptLang", Language::CHOICES)?.unwrap_or(implied);
        if let (None, None, Some(source)) = (&js, &tbel, default_js) {
            return Self::compile(source, Language::JavaScript, signature, setup.scripts);
        }
        // The other language's key often holds a stale script, so it is never a fallback.
        let (key, source) = if language == Language::Tbel { (tbel_key, tbel) } else { (js_key, js) };
        let source = source.ok_or_else(|| config.invalid(key, "is required"))?;
        Self::compile(&source, language, signature, setup.scripts)
    }

    fn compile(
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
        Sandbox::new(&program)?;
        Ok(Self { program, faults: AtomicU32::new(0), refused_until: Mutex::new(None) })
    }

    /// Whether it may read the message's type.
    pub(crate) fn reads_type(&self) -> bool {
        let [.., reads_type] = self.program.reads;
        reads_type
    }

    /// Runs the script on the calling thread, and converts its result.
    pub(crate) fn call<T: ScriptResult>(&self, message: &Message) -> Result<T> {
        self.check_arguments(message)?;
        let has_faults = self.faults.load(Ordering::Relaxed) > 0;
        if has_faults {
            self.check_refusal()?;
        }
        let outcome = cache::with_sandbox(&self.program, |sandbox| sandbox.call(&self.program, message))?;
        match outcome {
            Err(Failure::Fault(_)) => self.count_fault(),
            _ if has_faults => self.faults.store(0, Ordering::Relaxed),
            _ => {}
        }
        outcome.map_err(|(Failure::Fault(error) | Failure::Exception(error))| error)
    }

    fn check_arguments(&self, message: &Message) -> Result<()> {
        let limit = self.program.limits.max_arguments_chars;
        let pairs = || message.metadata.iter().flat_map(|(key, value)| [key, value]);
        let texts = || pairs().chain([&*message.data, &*message.kind]);
        let bytes: usize = texts().map(str::len).sum();
        if bytes > limit as usize && exceeds(&texts().collect::<Vec<_>>(), limit) {
            let error = failed(format_args!("the message is longer than {limit} characters"));
            return Err(error.hint("send smaller messages, or raise executor.script.max_arguments_chars"));
        }
        Ok(())
    }

    fn check_refusal(&self) -> Result<()> {
        let ScriptSettings { max_faults, refusal_sec, .. } = self.program.limits;
        let mut until = self.refused_until.lock();
        if until.is_some_and(|until| Instant::now() < until) {
            let problem = format_args!(
                "it is refused for {refusal_sec} s, because {max_faults} consecutive calls exceeded a limit"
            );
            return Err(failed(problem).hint("fix the script and import the chain again"));
        }
        if until.take().is_some() {
            self.faults.store(0, Ordering::Relaxed);
        }
        Ok(())
    }

    fn count_fault(&self) {
        let ScriptSettings { max_faults, refusal_sec, .. } = self.program.limits;
        let faults = self.faults.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        let is_refused = max_faults > 0 && faults >= max_faults;
        *self.refused_until.lock() =
            is_refused.then(|| Instant::now() + Duration::from_secs(refusal_sec.into()));
    }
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
