//! The part of the connection check that looks for columns which would make every write fail.

use model::Result;

use super::connection::{Connection, describe, failure};
use super::mapping::MappedColumn;

/// For each column: its name, whether COPY may fill it, whether it needs a value, and a sequence of its default that the user
/// may not use. The CASE keeps the privilege function from the relations that are not sequences.
const COLUMNS: &str = "SELECT attname::text, \
    attgenerated = '' AND has_column_privilege(attrelid, attnum, 'INSERT'), \
    attnotnull AND NOT atthasdef AND attidentity = '', \
    (SELECT min(s.oid::regclass::text) FROM pg_attrdef d \
        JOIN pg_depend ON classid = 'pg_attrdef'::regclass AND objid = d.oid AND refclassid = 'pg_class'::regclass \
        JOIN pg_class s ON s.oid = refobjid \
        WHERE adrelid = attrelid AND adnum = attnum \
        AND CASE WHEN s.relkind = 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END) \
    FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

/// `table` is quoted, and `mapped` is empty for the default mapping. Returns warnings.
///
/// A session does not apply this, because the default mapping's columns are known only from the rows.
pub(super) async fn columns(
    connection: &Connection,
    table: &str,
    mapped: &[MappedColumn],
) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for row in connection.client.query(COLUMNS, &[&table]).await.map_err(describe)? {
        let name: &str = row.try_get(0).map_err(describe)?;
        let is_writable: bool = row.try_get(1).map_err(describe)?;
        let is_required: bool = row.try_get(2).map_err(describe)?;
        let sequence: Option<&str> = row.try_get(3).map_err(describe)?;
        if mapped.iter().any(|column| column.name == name) {
            if !is_writable {
                return Err(failure(format_args!("the user may not insert into column {name} of {table}"))
                    .hint("run GRANT INSERT; a generated column cannot be in columns"));
            }
        } else if let Some(sequence) = sequence {
            return Err(failure(format_args!(
                "the user may not use the sequence of column {name} of {table}"
            ))
            .hint(format!("run GRANT USAGE ON SEQUENCE {sequence}")));
        } else if is_required && !mapped.is_empty() {
            warnings.push(format!(
                "column {name} of {table} needs a value, but the integration does not write it, so inserts fail unless a trigger sets it"
            ));
        }
    }
    Ok(warnings)
}
