//! Reads the stored rows that a write would replace.

use std::collections::{BTreeSet, HashMap};

use arrow::array::ArrayRef;
use futures::future::BoxFuture;
use model::{ColumnDef, Error, Result, Zone, quote_name, quote_text};
use proto::keys::RowKeys;
use query::parser::parse_query;

use super::keyless::Keyless;
use crate::engine::Engine;
use crate::execution::outcome::{Outcome, ResultStream};
use crate::load::{BatchKeys, Key, TableId};
use crate::session::Session;

/// With more texts in the key column, the stored rows are selected by their time alone.
const LISTED_KEYS_MAX: usize = 100;

/// A result whose rows begin with their primary key.
pub(super) struct KeyedRows {
    result: ResultStream,
    table: TableId,
    has_composite_key: bool,
}

impl KeyedRows {
    /// The keys and the other columns of the next batch.
    pub async fn next(&mut self) -> Result<Option<(BatchKeys, Vec<ArrayRef>)>> {
        let Some(batch) = self.result.query.next().await.transpose()? else { return Ok(None) };
        let (times, key, rest) = match (self.has_composite_key, batch.columns()) {
            (true, [times, key, rest @ ..]) => (times, Some(key), rest),
            (false, [times, rest @ ..]) => (times, None, rest),
            _ => return Err(Error::internal("a query lacks its columns")),
        };
        Ok(Some((BatchKeys::new(self.table, times, key)?, rest.to_vec())))
    }
}

pub(super) struct StoredRows<'a> {
    stored: KeyedRows,
    keys: &'a BatchKeys,
    rows: Vec<usize>,
    /// The positions of `rows`, once a stored row has been found.
    by_key: HashMap<Key<'a>, Vec<usize>>,
}

pub(super) struct StoredBatch {
    pub columns: Vec<ArrayRef>,
    /// The positions of a stored row, and of a written row with its key.
    pub pairs: Vec<(usize, usize)>,
}

impl StoredRows<'_> {
    pub async fn next(&mut self) -> Result<Option<StoredBatch>> {
        let Some((keys, columns)) = self.stored.next().await? else { return Ok(None) };
        if keys.len() > 0 {
            for row in self.rows.drain(..) {
                self.by_key.entry(self.keys.key(row)).or_default().push(row);
            }
        }
        let mut pairs = Vec::new();
        for stored in 0..keys.len() {
            pairs.extend(self.by_key.get(&keys.key(stored)).into_iter().flatten().map(|row| (stored, *row)));
        }
        Ok(Some(StoredBatch { columns, pairs }))
    }
}

impl Engine {
    /// The `columns` of the stored rows that have the key of one of the `rows` of `keys`.
    pub(super) async fn stored_rows<'a>(
        &self,
        session: &Session,
        table: &Keyless,
        keys: &'a BatchKeys,
        rows: Vec<usize>,
        columns: &[&ColumnDef],
    ) -> Result<StoredRows<'a>> {
        let mut clauses = format!("WHERE _rowts {}", between(rows.iter().map(|row| keys.time(*row))));
        if let Some((key, condition)) = table.rows.schema.key().zip(key_condition(keys, &rows)) {
            clauses.extend([" AND ", &quote_name(&key.name), " ", &condition]);
        }
        let names = Vec::from_iter(columns.iter().map(|column| column.name.as_str()));
        let stored = self.select_keyed(session, table, &names, &clauses).await?;
        Ok(StoredRows { stored, keys, rows, by_key: HashMap::new() })
    }

    /// `None` if the table is empty.
    pub(super) async fn newest_time(&self, session: &Session, table: &Keyless) -> Result<Option<i64>> {
        let mut rows = self.select_keyed(session, table, &[], "ORDER BY _rowts DESC LIMIT 1").await?;
        while let Some((keys, _)) = rows.next().await? {
            if keys.len() > 0 {
                return Ok(Some(keys.time(0)));
            }
        }
        Ok(None)
    }

    /// Selects the primary key that the table's rows were planned with, and `columns`.
    pub(super) fn select_keyed<'a>(
        &'a self,
        session: &'a Session,
        table: &'a Keyless,
        columns: &'a [&'a str],
        clauses: &'a str,
    ) -> BoxFuture<'a, Result<KeyedRows>> {
        Box::pin(async move {
            let key = table.rows.schema.key().map(|key| key.name.as_str());
            let names =
                String::from_iter(key.iter().chain(columns).map(|name| format!(", {}", quote_name(name))));
            let sql = format!("SELECT _rowts{names} FROM {} {clauses}", quote_name(&table.rows.table));
            let cx = self.context(Some(table.rows.database.name.clone()), Zone::UTC);
            let Outcome::Rows(result) = self.select(session, &cx, parse_query(&sql)?).await? else {
                return Err(Error::internal("a query has no result"));
            };
            Ok(KeyedRows { result, table: table.id(), has_composite_key: key.is_some() })
        })
    }
}

/// A condition that the composite key of all `rows` meets.
fn key_condition(keys: &BatchKeys, rows: &[usize]) -> Option<String> {
    match keys.composite {
        RowKeys::Int(_) | RowKeys::BigInt(_) | RowKeys::UInt(_) => {
            Some(between(rows.iter().map(|row| keys.composite.number(*row))))
        }
        RowKeys::Text(_) => {
            let mut texts = BTreeSet::new();
            for text in rows.iter().map(|row| keys.composite.text(*row)) {
                texts.insert(text);
                if texts.len() > LISTED_KEYS_MAX || text.contains(['\\', '\0']) {
                    return None;
                }
            }
            Some(format!("IN ({})", Vec::from_iter(texts.into_iter().map(quote_text)).join(", ")))
        }
        RowKeys::None | RowKeys::UBigInt(_) => None,
    }
}

fn between(values: impl Iterator<Item = i64>) -> String {
    let (min, max) = values.fold((i64::MAX, i64::MIN), |(min, max), value| (min.min(value), max.max(value)));
    format!("BETWEEN {min} AND {max}")
}
