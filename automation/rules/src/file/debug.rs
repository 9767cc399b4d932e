//! Which messages of a node are written to `_executor.debug`.

use model::Result;
use model::fields::Fields;

const NS_PER_MS: f64 = 1e6;

/// A node's `debugSettings`, or its old `debugMode`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DebugSettings {
    has_failures: bool,
    has_all: bool,
    all_until_ms: Option<f64>,
}

impl DebugSettings {
    pub(crate) fn read(node: &mut Fields) -> Result<Self> {
        let is_old_mode = node.boolean("debugMode")?.unwrap_or(false);
        node.object("debugSettings", |settings| {
            Ok(Self {
                has_failures: settings.boolean("failuresEnabled")?.unwrap_or(false),
                has_all: settings.boolean("allEnabled")?.unwrap_or(is_old_mode),
                all_until_ms: settings.number("allEnabledUntil")?.filter(|ms| *ms > 0.0),
            })
        })
    }

    /// Whether any execution may be recorded.
    pub(crate) const fn is_set(self) -> bool {
        self.has_failures || self.has_all || self.all_until_ms.is_some()
    }

    pub(crate) fn records(self, has_failed: bool, now_ns: i64) -> bool {
        (has_failed && self.has_failures)
            || self.has_all
            || self.all_until_ms.is_some_and(|until_ms| now_ns as f64 / NS_PER_MS < until_ms)
    }
}
