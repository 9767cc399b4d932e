//! Lengths of string types and of substrings.

use model::DataType;

use crate::expr::Ty;

/// The most UTF-8 bytes in a string of this type.
pub(super) fn bytes_max(ty: Ty) -> u16 {
    match ty.declared() {
        DataType::Varchar(n) => n,
        DataType::NChar(n) => n.saturating_mul(4),
        _ => u16::MAX,
    }
}

/// How many of `total` characters or bytes SUBSTR skips, and how many it takes at most.
pub(super) fn substr_span(total: usize, start: i64, length: i64) -> (usize, usize) {
    let size = |number: i64| usize::try_from(number.unsigned_abs()).unwrap_or(usize::MAX);
    if start == 0 || length < 1 {
        return (0, 0);
    }
    (if start > 0 { size(start) - 1 } else { total.saturating_sub(size(start)) }, size(length))
}
