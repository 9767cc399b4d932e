//! Functions that hide a string or parts of it.

use model::{DataType, Result};

use super::call::{Call, range_error, value_error};
use super::coerce::checked_bigint;
use super::kernel::Kernel;
use super::registry::Registry;
use super::string;
use super::text_length::bytes_max;
use super::text_rows::{Required, texts};
use crate::expr::{Ty, Typed};

pub(super) fn register(registry: &mut Registry) {
    registry.scalar("mask_full", 2..=2, bind_full, |(), args| {
        texts(args, Required::strings(2), |s, _| Some(s[1].to_owned()))
    });
    registry.scalar("mask_partial", 4..=4, bind_partial, |(), args| {
        texts(args, Required::strings(2).integers(2), partial_row)
    });
    registry.rewrite("mask_none", 1..=1, |call| {
        let value = call.string(0)?;
        Ok(Typed::new(value.expr.clone(), Ty::plain(DataType::Varchar(bytes_max(value.ty)))))
    });
}

fn bind_full(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    string::bind(call, kernel, 2, DataType::Varchar(bytes_max(call.string(1)?.ty)))
}

/// The kernel takes the strings first: value, mask, prefix, suffix.
fn bind_partial(call: &Call<'_>, kernel: &Kernel) -> Result<Typed> {
    let (value, mask) = (call.string(0)?, call.string(3)?);
    if mask.text().is_some_and(|mask| mask.chars().count() != 1) {
        return Err(value_error(call.name).hint("the mask must be one character"));
    }
    let mut args = vec![value.expr.clone(), mask.expr.clone()];
    for index in [1, 2] {
        let count = call.integer(index)?;
        if count.integer().is_some_and(i64::is_negative) {
            return Err(range_error(call.name));
        }
        args.push(checked_bigint(count.clone())?.expr);
    }
    let bytes = bytes_max(value.ty).saturating_mul(bytes_max(mask.ty).min(4));
    Ok(kernel.call((), Ty::plain(DataType::Varchar(bytes)), args))
}

/// A negative count or an empty mask gives NULL rather than the unmasked value.
fn partial_row(strings: &[&str], counts: &[i64]) -> Option<String> {
    let (text, mask, prefix, suffix) = (strings[0], strings[1], counts[0], counts[1]);
    let mask = mask.chars().next()?;
    let visible =
        usize::try_from(prefix).ok()?..text.chars().count().saturating_sub(usize::try_from(suffix).ok()?);
    Some(text.chars().enumerate().map(|(index, c)| if visible.contains(&index) { c } else { mask }).collect())
}
