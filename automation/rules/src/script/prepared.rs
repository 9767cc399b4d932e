//! A script that is checked and translated, and the calls of it that a process can run.

use std::sync::Arc;
use std::time::Duration;

use model::rules::{ChainLevel, Message};
use model::{Code, Error, Result};
use tokio::time::Instant;

use super::program::{Program, failed};
use super::result::{Answer, Failure, Returned, Shape};
use super::tbel::{self, Dialect};
use super::throttle::Throttle;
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
    pub(super) const fn parameters(self) -> [&'static str; 3] {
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
    /// TBEL in a chain of [`ChainLevel::Legacy`], which keeps the results of release 0.4.0.
    LegacyTbel,
}

impl Language {
    pub(crate) const CHOICES: &[(&str, Self)] = &[("JS", Self::JavaScript), ("TBEL", Self::Tbel)];

    /// The language as a chain of `level` has it.
    pub(crate) const fn at(self, level: ChainLevel) -> Self {
        match self {
            Self::Tbel if matches!(level, ChainLevel::Legacy) => Self::LegacyTbel,
            language => language,
        }
    }
}

/// A script. Any thread can call it.
#[derive(Clone)]
pub(crate) struct Script {
    pub(super) program: Arc<Program>,
    pub(super) throttle: Arc<Throttle>,
}

/// One call of a script.
pub(super) struct Call {
    pub(super) script: Script,
    /// Without one, the script is only compiled.
    pub(super) input: Option<(Shape, Message)>,
}

impl Script {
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
        let translate =
            |dialect| tbel::translate(source, parameters, dialect).map(|(js, library)| (js, Some(library)));
        let (function, library) = match language {
            Language::JavaScript => (format!("(function({}) {{\n{source}\n}})", parameters.join(", ")), None),
            Language::Tbel => translate(Dialect::Current)?,
            Language::LegacyTbel => translate(Dialect::Legacy)?,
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

    /// Counts a fault, or ends a series of them. The batch of the call has taken `elapsed`.
    pub(super) fn settle(&self, answer: Answer, elapsed: Duration) -> Result<Returned> {
        let Err(Failure::Fault(error)) = answer else {
            self.throttle.reset();
            return answer.map_err(|(Failure::Fault(error) | Failure::Exception(error))| error);
        };
        // Any further time was spent waiting for a process or a core.
        let time = elapsed.min(self.program.timeout());
        let is_slowed = self.throttle.count_fault(time, &self.program.limits, Instant::now());
        Err(if is_slowed { error.about("slowed down after consecutive faults") } else { error })
    }

    pub(super) fn check_arguments(&self, message: &Message) -> Result<()> {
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

fn argument_texts(message: &Message) -> impl Iterator<Item = &str> {
    message.metadata.iter().flat_map(|(key, value)| [key, value]).chain([&*message.data, &*message.kind])
}

pub(super) fn argument_bytes(message: &Message) -> usize {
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
