//! Checks a SELECT and resolves its names. Nothing here reads data.
//!
//! A statement is planned in two steps. [`Checked::new`] goes from the outside in and needs no schema, so its errors come before
//! those of the sources. [`Checked::resolve`] goes from the inside out. A subquery then runs as [`Plan::within`] its outer plan.
//!
//! Other statements use [`Where`] alone.

mod call;
mod checked;
mod columns;
mod condition;
mod constant;
mod filter;
mod function;
mod item;
mod names;
mod resolved;
mod schema;
#[cfg(test)]
mod tests;
mod time;
mod types;

pub(crate) use call::{Aggregate, Call, Transform};
pub(crate) use checked::Checked;
pub(crate) use condition::{Where, is_time, mirrored};
pub(crate) use filter::join;
use model::{Code, Error};
pub(crate) use resolved::{Column, Origin, Plan};
pub(crate) use schema::{Schema, conversion};
pub(crate) use time::{Interval, TimeRange};

use crate::syntax::ast::Place;

/// An error in a statement. `message` has InfluxDB's words.
fn invalid(code: Code, place: Place, message: impl Into<String>, hint: &str) -> Error {
    Error::text(code, message).located(place.to_string()).hint(hint)
}
