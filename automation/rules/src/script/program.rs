//! What a script process runs: a program, its input and its limits.

use std::time::Duration;

use model::rules::Message;
use model::{Code, Error};
use serde::{Deserialize, Serialize};

use super::tbel::Library;
use crate::script_settings::ScriptSettings;

/// What a process may grow by during any call. The limits of the script add to it.
const GROWTH_BYTES_MIN: u64 = 128 << 20;

/// What a sandbox is built from.
#[derive(Serialize, Deserialize)]
pub(super) struct Program {
    /// JavaScript whose value is a function. Its second line is the script's first.
    pub(super) function: String,
    /// Present for a translated TBEL script.
    pub(super) library: Option<Library>,
    /// Whether it is JavaScript that may format a date for a locale.
    pub(super) has_intl: bool,
    /// Which of the three arguments it may read.
    pub(super) reads: [bool; 3],
    pub(super) limits: ScriptSettings,
}

/// What a script gets of a message.
#[derive(Serialize, Deserialize)]
pub(super) struct Input<'a> {
    pub(super) data: &'a str,
    pub(super) kind: &'a str,
    /// Empty if the script cannot read it.
    #[serde(borrow)]
    pub(super) metadata: Vec<(&'a str, &'a str)>,
    pub(super) is_stored: bool,
}

/// What one compilation or call may use.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    /// CPU time. Wall time would fail good scripts on an overloaded or suspended machine.
    pub(super) time: Duration,
    /// How much the process may grow.
    pub(super) bytes: u64,
}

impl Program {
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.limits.timeout_ms.into())
    }

    /// QuickJS limits its own heap. The budget also covers copies of it, and JSON that is parsed outside it.
    pub(super) fn budget(&self, time: Duration) -> Budget {
        let ScriptSettings { max_memory_bytes, max_arguments_chars, max_result_chars, .. } = self.limits;
        let json_chars = u64::from(max_arguments_chars) + u64::from(max_result_chars);
        Budget { time, bytes: GROWTH_BYTES_MIN + 4 * u64::from(max_memory_bytes) + 64 * json_chars }
    }

    pub(super) fn out_of_time(&self) -> Error {
        failed(format_args!("it ran longer than {} ms", self.limits.timeout_ms))
            .hint("look for an endless loop, or raise executor.script.timeout_ms")
    }

    pub(super) fn out_of_memory(&self) -> Error {
        failed(format_args!("it needs more than {} bytes of memory", self.limits.max_memory_bytes))
            .hint("build smaller values, or raise executor.script.max_memory_bytes")
    }
}

impl<'a> Input<'a> {
    pub(super) fn of(message: &'a Message, program: &Program) -> Self {
        let [_, reads_metadata, _] = program.reads;
        let metadata = if reads_metadata { message.metadata.iter().collect() } else { Vec::new() };
        Self { data: &message.data, kind: &message.kind, metadata, is_stored: message.is_stored }
    }
}

pub(super) fn compiles_too_long() -> Error {
    Error::with(Code::ScriptSyntax, "compiling it takes too long")
}

pub(super) fn failed(problem: impl std::fmt::Display) -> Error {
    Error::with(Code::ScriptFailed, problem)
}
