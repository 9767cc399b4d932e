//! The statement of a continuous query, as the mnode stores it.

use model::{Result, invariant};

use crate::syntax::ast::{ContinuousQuery, Statement};
use crate::syntax::{self, Parameters};

/// Call it on a query thread, whose stack has room for the deepest statement.
pub(super) fn parse(text: &str) -> Result<Box<ContinuousQuery>> {
    match syntax::parse(text, &Parameters::default())?.pop() {
        Some(Statement::CreateContinuousQuery(query)) => Ok(query),
        _ => Err(invariant::broken("a continuous query is stored as its CREATE statement")),
    }
}
