//! What is kept of each table, and the report of the differences.

use std::collections::BTreeMap;
use std::io::{self, Write};

use model::quote_name;

/// The row count and checksums of a table. A super table has only a definition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Digest {
    /// Covers the columns and tags, or for a child table the name of its super table.
    pub definition: u64,
    pub tags: u64,
    pub rows: u64,
    pub values: u64,
}

/// The super tables, child tables and normal tables of a database, by name.
pub(super) type Digests = BTreeMap<String, Digest>;

/// Prints a line for each table that differs, and a summary.
pub(super) fn report(source: &Digests, target: &Digests, out: &mut dyn Write) -> io::Result<()> {
    let only_in_target = target.keys().filter(|name| !source.contains_key(*name));
    let (mut tables, mut different) = (0_u64, 0_u64);
    for name in source.keys().chain(only_in_target) {
        tables += 1;
        let (from, to) = (source.get(name), target.get(name));
        if from != to {
            different += 1;
            writeln!(out, "{}: {}", quote_name(name), difference(from, to))?;
        }
    }
    let [from, to] = [source, target].map(|side| side.values().map(|table| table.rows).sum::<u64>());
    writeln!(out, "tables={tables} different={different} source_rows={from} target_rows={to}")?;
    out.flush()
}

fn difference(source: Option<&Digest>, target: Option<&Digest>) -> String {
    let Some(source) = source else { return "only in the target".to_owned() };
    let Some(target) = target else { return "only in the source".to_owned() };
    let rows = format!("rows differ: source={} target={}", source.rows, target.rows);
    let parts = [
        (source.definition != target.definition).then_some("definitions differ"),
        (source.tags != target.tags).then_some("tags differ"),
        (source.rows != target.rows).then_some(rows.as_str()),
        (source.rows == target.rows && source.values != target.values).then_some("values differ"),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
