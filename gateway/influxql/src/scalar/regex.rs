//! Compiled regular expressions.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use model::Result;
use pattern::{Charge, Expression, Pattern};

use crate::context::{Context, PatternBudget};
use crate::syntax::ast;

/// Compiles regular expressions within the limits of a request.
pub(crate) trait Regexes {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex>;
}

impl Regexes for Context {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex> {
        self.patterns.compile(regex)
    }
}

impl Regexes for Arc<PatternBudget> {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex> {
        Regex::new(&regex.text, &mut |bytes| self.charge(bytes), Some(Arc::clone(self)))
            .map_err(|error| error.located(regex.place.to_string()))
    }
}

/// Compiles without limits.
#[cfg(test)]
impl Regexes for () {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex> {
        Regex::new(&regex.text, &mut |_| Ok(()), None)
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
    Automaton(Arc<Pattern>, Option<Arc<PatternBudget>>),
}

impl Regex {
    fn new(text: &str, charge: Charge<'_>, budget: Option<Arc<PatternBudget>>) -> Result<Self> {
        let expression = Expression::parse(text, charge)?;
        let dialect_text = expression.dialect_text().map(Arc::from);
        let matcher = match expression.literals() {
            Some(values) if !values.is_empty() => Matcher::Literals(Arc::new(values.into_iter().collect())),
            _ => Matcher::Automaton(Arc::new(expression.compile(charge)?), budget),
        };
        Ok(Self { matcher, dialect_text })
    }

    /// Whether any part of `text` matches. Fails if the request's regular expressions take too long.
    pub fn matches(&self, text: &str) -> Result<bool> {
        match &self.matcher {
            Matcher::Literals(values) => Ok(values.contains(text)),
            Matcher::Automaton(pattern, Some(budget)) => {
                budget.timed(|is_late| pattern.matches(text, is_late))
            }
            Matcher::Automaton(pattern, None) => pattern.matches(text, &|| false),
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
