//! Reduces the rows of an uncorrelated subquery to one value, and compares with that value.

pub mod collect;
pub mod udf;
