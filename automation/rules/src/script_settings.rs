//! The `[executor.script]` table of the configuration file.

use std::ops::RangeInclusive;

use model::{Code, Error, Result};
use serde::{Deserialize, Serialize};

const MIB: u32 = 1 << 20;
const DAY_SEC: u32 = 86_400;

/// The limits of scripts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ScriptSettings {
    /// The longest script, in characters.
    pub max_body_chars: u32,
    /// The largest total size of a call's data, metadata and message type, in characters.
    pub max_arguments_chars: u32,
    /// The largest result, in characters.
    pub max_result_chars: u32,
    /// The memory that a script may allocate.
    pub max_memory_bytes: u32,
    /// How long one call may take.
    pub timeout_ms: u32,
    /// After this many consecutive calls have exceeded the time, memory or stack limit, a script rests between its calls.
    /// 0 means never.
    pub max_faults: u32,
    /// The longest rest.
    pub refusal_sec: u32,
}

impl Default for ScriptSettings {
    fn default() -> Self {
        Self {
            max_body_chars: 50_000,
            max_arguments_chars: 100_000,
            max_result_chars: 300_000,
            max_memory_bytes: 8 * MIB,
            timeout_ms: 500,
            max_faults: 3,
            refusal_sec: 60,
        }
    }
}

impl ScriptSettings {
    /// Checks the ranges.
    ///
    /// # Errors
    /// Names the first setting that is out of range.
    pub fn check(&self) -> Result<()> {
        let ranges: [(&str, u32, RangeInclusive<u32>); 6] = [
            ("max_body_chars", self.max_body_chars, 1..=MIB),
            ("max_arguments_chars", self.max_arguments_chars, 1..=64 * MIB),
            ("max_result_chars", self.max_result_chars, 1..=64 * MIB),
            ("max_memory_bytes", self.max_memory_bytes, MIB..=1024 * MIB),
            ("timeout_ms", self.timeout_ms, 1..=60_000),
            ("refusal_sec", self.refusal_sec, 0..=DAY_SEC),
        ];
        match ranges.into_iter().find(|(_, value, range)| !range.contains(value)) {
            None => Ok(()),
            Some((name, _, range)) => Err(Error::with(
                Code::InvalidConfig,
                format_args!("executor.script.{name} must be from {} to {}", range.start(), range.end()),
            )),
        }
    }
}
