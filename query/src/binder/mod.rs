//! The binder: resolves names in expressions, checks types and produces DataFusion expressions.

mod aggregate;
pub(crate) mod calls;
pub(crate) mod clauses;
mod expr;
pub(crate) mod groups;
pub(crate) mod items;
pub(crate) mod scope;
pub(crate) mod visit;

pub(crate) use compute::function::BindContext;
pub(crate) use expr::{Binder, Clause};
