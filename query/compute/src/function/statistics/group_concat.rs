//! GROUP_CONCAT: joins the strings of a group in time order.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, LargeStringArray};
use arrow::compute::cast;
use arrow_schema::DataType as Arrow;
use datafusion::common::{Result as DfResult, internal_err};
use datafusion::logical_expr::Expr;
use model::{Code, DataType, Error, Result};
use serde::{Deserialize, Serialize};

use super::reduction::Reduction;
use super::row_codec::encode;
use crate::error::{Invariant as _, to_datafusion};
use crate::expr::{Ty, Typed};
use crate::function::call::{Aggregation, Call, count_error, type_error};

/// The longest VARCHAR.
const RESULT_BYTES_MAX: u16 = 65_517;

/// `order` has the time and perhaps the composite key of each row.
pub fn bind(
    call: &Call<'_>,
    order: Vec<Expr>,
    is_distinct: bool,
    aggregation: &mut Aggregation<'_>,
) -> Result<Typed> {
    let (separator, parts) = call.args.split_last().ok_or_else(|| count_error(call.name))?;
    let separator = separator.clone().folded()?.text().ok_or_else(|| type_error(call.name))?.to_owned();
    let parts = (0..parts.len()).map(|index| Ok(call.string(index)?.expr.clone()));
    let function = GroupConcat { separator, order_arguments: order.len(), is_distinct };
    let arguments = order.into_iter().map(Ok).chain(parts).collect::<Result<_>>()?;
    Ok(Typed::new(aggregation.add(function.call(arguments)), Ty::plain(DataType::Varchar(RESULT_BYTES_MAX))))
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::function) struct GroupConcat {
    separator: String,
    /// The number of leading arguments that order the rows.
    order_arguments: usize,
    is_distinct: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::function) struct Pieces {
    /// Sort key and text of each row. Unused with DISTINCT.
    rows: Vec<(Vec<u8>, String)>,
    /// With DISTINCT: the smallest sort key of each text.
    distinct: BTreeMap<String, Vec<u8>>,
    /// The length of all texts, with a separator after each.
    text_bytes: usize,
    key_bytes: usize,
}

impl GroupConcat {
    fn add(&self, state: &mut Pieces, key: Vec<u8>, text: String) -> DfResult<()> {
        if let Some(known) = state.distinct.get_mut(&text) {
            if key < *known {
                *known = key;
            }
            return Ok(());
        }
        if state.text_bytes + text.len() > usize::from(RESULT_BYTES_MAX) {
            let text = format!("result of group_concat is too long: limit={RESULT_BYTES_MAX} bytes");
            let error = Error::text(Code::FunctionFailed, text).hint("use smaller groups or windows");
            return Err(to_datafusion(error));
        }
        state.text_bytes += text.len() + self.separator.len();
        state.key_bytes += key.len();
        if self.is_distinct {
            state.distinct.insert(text, key);
        } else {
            state.rows.push((key, text));
        }
        Ok(())
    }

    fn joined(&self, state: &Pieces) -> Option<String> {
        let rows = state.rows.iter().map(|(key, text)| (key, text));
        let mut pieces: Vec<_> = rows.chain(state.distinct.iter().map(|(text, key)| (key, text))).collect();
        // The sort is stable, so rows without a time stay in input order.
        pieces.sort_by_key(|(key, _)| *key);
        let texts: Vec<&str> = pieces.into_iter().map(|(_, text)| text.as_str()).collect();
        (!texts.is_empty()).then(|| texts.join(&self.separator))
    }
}

impl Reduction for GroupConcat {
    const NAME: &'static str = "group_concat";
    type State = Pieces;

    fn result_type(&self, _arguments: &[Arrow]) -> DfResult<Arrow> {
        Ok(Arrow::Utf8)
    }

    fn update(&self, arguments: &[ArrayRef], groups: &[usize], states: &mut [Pieces]) -> DfResult<()> {
        let Some((order, parts)) = arguments.split_at_checked(self.order_arguments) else {
            return internal_err!("a time expected");
        };
        let keys = encode(order)?;
        let parts = parts.iter().map(|part| cast(part, &Arrow::Utf8)).collect::<Result<Vec<_>, _>>()?;
        for (row, group) in groups.iter().enumerate() {
            let texts =
                parts.iter().map(|part| part.is_valid(row).then(|| part.as_string::<i32>().value(row)));
            if let Some(text) = texts.collect::<Option<String>>() {
                let state = states.get_mut(*group).invariant("a group has a state")?;
                self.add(state, keys.row(row).data().to_vec(), text)?;
            }
        }
        Ok(())
    }

    fn merge(&self, state: &mut Pieces, other: Pieces) -> DfResult<()> {
        let distinct = other.distinct.into_iter().map(|(text, key)| (key, text));
        other.rows.into_iter().chain(distinct).try_for_each(|(key, text)| self.add(state, key, text))
    }

    fn finish(&self, states: &[Pieces], _arguments: &[Arrow]) -> DfResult<ArrayRef> {
        // The cast reports an overflow of 32-bit offsets, where a builder would panic.
        let texts: ArrayRef =
            Arc::new(states.iter().map(|state| self.joined(state)).collect::<LargeStringArray>());
        Ok(cast(&texts, &Arrow::Utf8)?)
    }

    fn heap_bytes(state: &Pieces) -> usize {
        let entries = state.rows.capacity() + 2 * state.distinct.len();
        state.text_bytes + state.key_bytes + entries * size_of::<(Vec<u8>, String)>()
    }
}
