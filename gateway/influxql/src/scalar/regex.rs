//! Compiled regular expressions.

use std::fmt;
use std::sync::Arc;

use model::Result;

use crate::syntax::ast;

/// Compiles regular expressions within the limits of a request. `Context` is one.
pub(crate) trait Regexes {
    fn compile(&self, regex: &ast::Regex) -> Result<Regex>;
}

#[derive(Clone)]
pub(crate) struct Regex(pub Arc<dyn Fn(&str) -> Result<bool> + Send + Sync>);

impl Regex {
    /// Whether any part of `text` matches. Fails if the request's regular expressions take too long.
    pub fn matches(&self, text: &str) -> Result<bool> {
        (self.0)(text)
    }
}

impl fmt::Debug for Regex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Regex")
    }
}
