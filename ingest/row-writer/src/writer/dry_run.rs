//! Binds series without changing or writing anything.

use std::sync::Arc;

use ingest::messages::{Binder, ChildRows, Rejections, Series};
use ingest::{NeededSchema, SchemaRules, Style};
use model::{Clock as _, ColumnDef, DatabaseOptions, NeededColumn, Precision, TableSchema};

use super::{Destination, RowWriter};

/// What a write would store.
pub struct DryRun {
    /// The super table after the change that the values need.
    pub schema: TableSchema,
    /// The rows, by the positions of `schema`.
    pub children: Vec<ChildRows>,
    /// That of the database.
    pub precision: Precision,
}

impl RowWriter {
    /// What [`Self::bind`] would give. A database that does not exist counts as one with the default options.
    pub fn dry_run(&self, to: &Destination<'_>, series: &[Series<'_>], rejected: &mut Rejections) -> DryRun {
        let (catalog, now_ns) = (self.engine.cache().catalog(), self.engine.clock().now_ns());
        let (database, defaults) = (catalog.database(to.database).ok(), DatabaseOptions::default());
        let options = database.map_or(&defaults, |database| &database.info.options);
        let stable = database.and_then(|database| database.stables.get(to.stable));
        let pass = |needed: NeededSchema| {
            let rules = self.value_rules(to, options.precision, now_ns);
            let mut binder = Binder::new(needed, rules, options.accepted_ticks(now_ns));
            if let Some(stable) = stable {
                binder.apply_table_keeps(options, Some(stable.uid), now_ns);
            }
            let children = Vec::from_iter(series.iter().filter_map(|series| binder.bind(series)));
            (binder.needed, binder.rejected, children)
        };
        let rules = SchemaRules { style: Style::Messages, auto_columns: to.adds_columns, now_ns };
        // The node's cache would remember these values. The first pass only finds the types.
        let (needed, ..) = pass(NeededSchema::new(to.stable, stable.cloned(), rules, Arc::default()));
        let (needed, lost, children) = pass(needed);
        rejected.append(lost);
        let mut schema = needed.schema().clone();
        if let Some(change) = needed.changes(stable.map(|stable| (stable.uid, &*stable.schema))) {
            declare(&mut schema.columns, &change.columns);
            declare(&mut schema.tags, &change.tags);
        }
        DryRun { schema, children, precision: options.precision }
    }
}

/// A schema change declares text longer than its values need.
fn declare(columns: &mut [ColumnDef], declared: &[NeededColumn]) {
    for column in columns {
        if let Some(needed) = declared.iter().find(|needed| needed.name == column.name) {
            column.data_type = needed.data_type;
        }
    }
}
