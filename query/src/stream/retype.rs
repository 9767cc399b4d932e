//! What a change of type in a stream's source needs from its target.

use model::{Code, DataType, Error, NeededColumn, Result, TableSchema};
use sql::ast::{Expr, any};

use super::StreamPlan;
use super::target::storable;

impl StreamPlan {
    /// The columns of `target` that must change their type, because the source's columns `changed` do. This is the plan
    /// after that change. A column whose results were converted before stays as it is.
    ///
    /// # Errors
    /// If the stream could not go on with this target.
    pub fn target_changes(
        self,
        before: &Self,
        changed: &[&str],
        (target, key_tags): (&TableSchema, &[String]),
    ) -> Result<Vec<NeededColumn>> {
        let is_changed =
            |part: &Expr| matches!(part, Expr::Column { name, .. } if changed.contains(&name.as_str()));
        if self.partitions.keys.iter().any(|key| any(&key.expr, is_changed)) {
            // The names and tags of the target's children depend on the keys' types.
            return Err(Error::with(
                Code::InvalidStreamQuery,
                "a key of PARTITION BY cannot change its type",
            ));
        }
        let sources =
            before.column_sources(target, true)?.into_iter().zip(self.column_sources(target, true)?);
        let (mut widened, mut changes) = (target.clone(), Vec::new());
        for (column, (old, new)) in widened.columns.iter_mut().zip(sources) {
            let Some((old, new)) = old.zip(new) else { continue };
            let (held, old, new) = (column.data_type, old.data_type, storable(new.data_type));
            if !holds(held, old) || holds(held, new) {
                continue;
            }
            *column = column.modified(new)?;
            changes.push(NeededColumn { name: column.name.clone(), data_type: new, replaces: Some(held) });
        }
        let precision = self.precision;
        self.refit(&widened, precision, key_tags).map(|_| changes)
    }
}

/// Whether a column keeps the results of a type. Text that is too long is reported by the stream.
pub(super) fn holds(column: DataType, result: DataType) -> bool {
    result == column || result.converts_to(column) || (column.is_string() && result.is_string())
}
