//! Compiled regular expressions.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use model::Result;
use parking_lot::Mutex;
use pattern::{Charge, Expression, Pattern};
use tokio::time::Instant;

use crate::syntax::ast;

/// How long the regular expressions of a request may match.
const MATCH_TIME_MAX: Duration = Duration::from_secs(30);

/// Compiles regular expressions within the limits of a request.
pub(crate) trait Regexes {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex>;
}

/// Compiles without a limit on memory.
#[cfg(test)]
impl Regexes for () {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex> {
        Regex::new(&regex.text, &mut |_| Ok(()), Arc::default())
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Regex {
    matcher: Matcher,
    dialect_text: Option<Arc<str>>,
}

#[derive(Clone)]
enum Matcher {
    Literals(Arc<BTreeSet<String>>),
    Automaton(Arc<Pattern>, Arc<MatchTime>),
}

impl Regex {
    pub fn new(text: &str, charge: Charge<'_>, time: Arc<MatchTime>) -> Result<Self> {
        let expression = Expression::parse(text, charge)?;
        let dialect_text = expression.dialect_text().map(Arc::from);
        let matcher = match expression.literals() {
            Some(values) if !values.is_empty() => Matcher::Literals(Arc::new(values.into_iter().collect())),
            _ => Matcher::Automaton(Arc::new(expression.compile(charge)?), time),
        };
        Ok(Self { matcher, dialect_text })
    }

    /// Whether any part of `text` matches. Fails if the request's regular expressions take too long.
    pub fn matches(&self, text: &str) -> Result<bool> {
        match &self.matcher {
            Matcher::Literals(values) => Ok(values.contains(text)),
            Matcher::Automaton(pattern, time) => time.matches(pattern, text),
        }
    }

    /// All values that match, if the expression is a list such as `^(a|b)$`. Not empty.
    pub fn literals(&self) -> Option<&BTreeSet<String>> {
        match &self.matcher {
            Matcher::Literals(values) => Some(values.as_ref()),
            Matcher::Automaton(..) => None,
        }
    }

    /// A pattern with which the dialect's MATCH accepts the same values, if there is one.
    pub fn dialect_text(&self) -> Option<&str> {
        self.dialect_text.as_deref()
    }
}

impl fmt::Debug for Regex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Regex").field(&self.dialect_text).finish()
    }
}

/// The time that the regular expressions of a request have taken.
#[derive(Default)]
pub(crate) struct MatchTime {
    spent: Mutex<Duration>,
    is_cancelled: AtomicBool,
}

impl MatchTime {
    /// Fails the match that is running, and all later ones.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    fn matches(&self, pattern: &Pattern, text: &str) -> Result<bool> {
        let started = Instant::now();
        let deadline = started + MATCH_TIME_MAX.saturating_sub(*self.spent.lock());
        let is_late = || self.is_cancelled.load(Ordering::Relaxed) || Instant::now() > deadline;
        let result = pattern.matches(text, &is_late);
        *self.spent.lock() += started.elapsed();
        result
    }
}
