//! Checks a SELECT and resolves its names. Nothing here reads data.
//!
//! A statement is planned in two steps, from the outside in and then back:
//!
//! 1. `Checked::new(&ast::Select, now, outer: Option<&Checked>) -> Result<Checked>` needs no schema. Its errors come before
//!    those of the sources.
//! 2. `Checked::resolve(&self, &Schema, subqueries: &[&Plan], &dyn Regexes) -> Result<Plan>` takes the merged schema of the
//!    statement's own measurements and the plans of its own subqueries.
//!
//! A subquery runs as [`Plan::within`] its outer plan.
//!
//! Other statements use `Where::split(Option<&ast::Expr>, now, Zone) -> Result<Where>`, whose field `time` is a [`TimeRange`],
//! and then `Where::resolve(&self, &Schema, &dyn Regexes) -> Result<Filter>`. A name that the schema lacks counts as a tag.

mod call;
mod resolved;
mod schema;
mod time;

pub(crate) use call::{Aggregate, Call, Transform};
pub(crate) use resolved::{Column, Origin, Plan};
pub(crate) use schema::Schema;
pub(crate) use time::{Interval, TimeRange};

pub(crate) use crate::scalar::{Expr, Filter, Key, Kind, Match, Test};
