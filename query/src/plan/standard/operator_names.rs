//! The names of the custom operators that `operators` plans.
//!
//! Syntax whose meaning depends on types is rewritten to these operators: only their planning can see the schema.

/// `left AT TIME ZONE right`.
pub(super) const AT_TIME_ZONE: &str = "AT TIME ZONE";
/// `-right`.
pub(super) const NEGATE: &str = "NEGATE";
/// The string literal `right` in the type of `left`.
pub(super) const TYPED_AS: &str = "TYPED AS";
/// `left`, a DOUBLE that is a `numeric` in PostgreSQL.
pub(super) const NUMERIC: &str = "NUMERIC";
/// `left`, a CASE or a scalar subquery, in the common type of its branches.
pub(super) const BRANCHES: &str = "BRANCHES";
/// `left`, a call, with its times in the types that PostgreSQL chooses.
pub(super) const TIMES: &str = "TIMES";
/// The time `left`, rounded to `right` digits after the second.
pub(super) const ROUNDED_TIME: &str = "ROUNDED TIME";
/// `left` as the key of a RANGE frame with the offset `right`.
pub(super) const RANGE_KEY: &str = "RANGE KEY";
/// `left` as the argument of SUM.
pub(super) const SUMMED: &str = "SUMMED";
/// `left` as the argument of AVG.
pub(super) const AVERAGED: &str = "AVERAGED";
/// `left` as the argument of LAG or LEAD with the default `right`.
pub(super) const WITH_DEFAULT: &str = "WITH DEFAULT";
