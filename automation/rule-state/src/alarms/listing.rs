//! Counts, searches and pages the alarms that a user may read. Unlike SHOW ALARMS, it does not create their table.

use std::ops::Range;

use engine::Session;
use futures::future::BoxFuture;
use model::rules::{Alarm, Severity};
use model::{Result, Value};

use super::row::{ALARMS, COLUMNS, Row};
use super::series::{Named, labels};
use crate::service::RuleState;

/// Further words of a search are ignored.
const SEARCH_WORDS_MAX: usize = 16;
/// A search looks up the tags of at most this many tables, those with the newest alarms.
const LABELLED_MAX: usize = 2_000;
/// Whether an alarm has a word. Its tags are searched as `name=value`.
const CONTAINS: &str = r#"POSITION(? IN LOWER(CONCAT(db_name, '.', originator, ' ', `type`, ' ',
    CASE WHEN details LIKE '%"tags":{%"alertId":%' THEN
    REPLACE(REPLACE(SUBSTRING_INDEX(SUBSTRING_INDEX(details, '"tags":{', -1), '},"', 1), '":', '='), '"', '')
    ELSE '' END))) > 0"#;

/// Selects alarms.
#[derive(Clone, Copy, Debug)]
pub struct AlarmFilter<'a> {
    /// Some of [`Alarm::STATUSES`].
    pub statuses: &'a [&'a str],
    /// `None` selects all.
    pub severity: Option<Severity>,
    /// The exact type. `None` selects all.
    pub kind: Option<&'a str>,
    /// Each word must occur in `database.originator`, the type or the tags, ignoring ASCII case. A chain's alarm has
    /// tags only if its table's name is generated.
    pub search: &'a str,
    /// The database and name of each table whose alarms are selected. If it is empty, all are.
    pub tables: &'a [(&'a str, &'a str)],
}

/// The number of alarms with one status and severity.
#[derive(Clone, Debug)]
pub struct AlarmCount {
    /// One of [`Alarm::STATUSES`].
    pub status: String,
    /// Their severity.
    pub severity: Severity,
    /// At least 1.
    pub count: u64,
}

/// An alarm as one user sees it.
#[derive(Clone, Debug)]
pub struct ListedAlarm {
    /// Its current state.
    pub alarm: Alarm,
    /// Whether the user may acknowledge and clear it.
    pub may_change: bool,
    /// The name of its originator, or its tags if that name is generated.
    pub series: String,
}

/// A table with a generated name and an alarm of a chain, which stores no tags.
struct Labelled {
    /// `database.table`.
    path: String,
    /// In lower case.
    label: String,
}

impl AlarmFilter<'_> {
    /// The filter as SQL. Its parameters are appended to `values`.
    fn condition(&self, labelled: &[Labelled], values: &mut Vec<Value>) -> String {
        let mut sql = format!("`status` IN (''{})", ", ?".repeat(self.statuses.len()));
        values.extend(self.statuses.iter().map(|status| Value::Text((*status).to_owned())));
        let severity = self.severity.map(|severity| ("severity = ?", severity.name().to_owned()));
        let kind = self.kind.map(|kind| ("`type` = ?", kind.to_owned()));
        for (condition, text) in severity.into_iter().chain(kind) {
            sql.extend([" AND ", condition]);
            values.push(Value::Text(text));
        }
        if !self.tables.is_empty() {
            let tables = vec!["(db_name = ? AND originator = ?)"; self.tables.len()].join(" OR ");
            sql.extend([" AND (", &tables, ")"]);
            let names = self.tables.iter().flat_map(|&(database, table)| [database, table]);
            values.extend(names.map(|name| Value::Text(name.to_owned())));
        }
        for word in self.search.split_whitespace().take(SEARCH_WORDS_MAX).map(str::to_ascii_lowercase) {
            let tables = labelled.iter().filter(|it| it.label.contains(&word));
            let tables = Vec::from_iter(tables.map(|it| Value::Text(it.path.clone())));
            let marks = ", ?".repeat(tables.len());
            sql.extend([" AND (", CONTAINS, " OR CONCAT(db_name, '.', originator) IN (''", &marks, "))"]);
            values.push(Value::Text(word));
            values.extend(tables);
        }
        sql
    }
}

impl RuleState {
    /// Counts the alarms of the databases that the user may read.
    ///
    /// # Errors
    /// If their vgroup is offline.
    #[inline(never)]
    pub fn count_alarms<'a>(&'a self, session: &'a Session) -> BoxFuture<'a, Result<Vec<AlarmCount>>> {
        Box::pin(async move {
            let Some((readable, values)) = self.readable_alarms(session)? else { return Ok(Vec::new()) };
            let sql = format!(
                "SELECT `status`, severity, COUNT(*) FROM alarms WHERE {readable} GROUP BY `status`, severity"
            );
            let mut counts = Vec::new();
            self.read_state_rows(&sql, values, |mut cells| {
                let (status, severity) = (cells.text(), cells.text().and_then(Severity::named));
                if let (Some(status), Some(severity), Some(count)) = (status, severity, cells.integer()) {
                    counts.push(AlarmCount {
                        status: status.to_owned(),
                        severity,
                        count: count.unsigned_abs(),
                    });
                }
                Ok(())
            })
            .await?;
            Ok(counts)
        })
    }

    /// Counts the selected alarms.
    ///
    /// # Errors
    /// If their vgroup is offline.
    #[inline(never)]
    pub fn count_selected_alarms<'a>(
        &'a self,
        session: &'a Session,
        filter: AlarmFilter<'a>,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let Some((readable, mut values)) = self.readable_alarms(session)? else { return Ok(0) };
            let labelled = self.labelled_tables(filter, &readable, &values).await?;
            let sql = format!(
                "SELECT COUNT(*) FROM alarms WHERE {readable} AND {}",
                filter.condition(&labelled, &mut values)
            );
            let mut count = 0;
            self.read_state_rows(&sql, values, |mut cells| {
                count = cells.integer().unwrap_or(0).unsigned_abs();
                Ok(())
            })
            .await?;
            Ok(count)
        })
    }

    /// The selected alarms at `positions`, counted from the newest one.
    ///
    /// # Errors
    /// If their vgroup is offline.
    #[inline(never)]
    pub fn list_alarms<'a>(
        &'a self,
        session: &'a Session,
        filter: AlarmFilter<'a>,
        positions: Range<usize>,
    ) -> BoxFuture<'a, Result<Vec<ListedAlarm>>> {
        Box::pin(async move {
            let readable = self.readable_alarms(session)?.filter(|_| !positions.is_empty());
            let Some((readable, mut values)) = readable else { return Ok(Vec::new()) };
            let labelled = self.labelled_tables(filter, &readable, &values).await?;
            let sql = format!(
                "SELECT {COLUMNS} FROM alarms WHERE {readable} AND {} ORDER BY row_key DESC LIMIT {} OFFSET {}",
                filter.condition(&labelled, &mut values),
                positions.len(),
                positions.start,
            );
            let writable = self.alarm_databases(session, |access| access.write);
            let mut rows = Vec::new();
            self.read_state_rows(&sql, values, |cells| {
                rows.extend(Row::read(cells));
                Ok(())
            })
            .await?;
            let named = Vec::from_iter(rows.iter().map(|Row { alarm, .. }| Named {
                database: &alarm.originator.database,
                table: &alarm.originator.name,
                details: &alarm.details,
            }));
            let labels = labels(&self.engine, &named).await;
            let alarms = rows.into_iter().zip(labels).map(|(Row { database, alarm }, series)| ListedAlarm {
                alarm,
                may_change: writable.as_ref().is_none_or(|ids| ids.contains(&database)),
                series,
            });
            Ok(alarms.collect())
        })
    }

    /// The tables whose labels a search must check, among the alarms that meet `readable`.
    async fn labelled_tables(
        &self,
        filter: AlarmFilter<'_>,
        readable: &str,
        values: &[Value],
    ) -> Result<Vec<Labelled>> {
        if filter.search.trim().is_empty() {
            return Ok(Vec::new());
        }
        let sql = format!(
            "SELECT db_name, originator, MAX(CAST(start_ts AS BIGINT)) AS newest FROM alarms WHERE {readable} \
             AND originator LIKE 't_%' AND LENGTH(originator) = 34 AND details NOT LIKE '%\"alertId\":%' \
             GROUP BY db_name, originator ORDER BY newest DESC LIMIT {LABELLED_MAX}"
        );
        let mut tables = Vec::new();
        self.read_state_rows(&sql, values.to_vec(), |mut cells| {
            if let (Some(database), Some(table)) = (cells.text(), cells.text()) {
                tables.push((database.to_owned(), table.to_owned()));
            }
            Ok(())
        })
        .await?;
        let named =
            Vec::from_iter(tables.iter().map(|(database, table)| Named { database, table, details: "" }));
        let labels = labels(&self.engine, &named).await;
        let labelled = tables.iter().zip(labels).map(|((database, table), label)| Labelled {
            path: format!("{database}.{table}"),
            label: label.to_ascii_lowercase(),
        });
        Ok(labelled.collect())
    }

    /// The condition for the user's alarms, with its parameters. `None` before the first alarm.
    fn readable_alarms(&self, session: &Session) -> Result<Option<(String, Vec<Value>)>> {
        session.check_open()?;
        if ALARMS.find(&self.engine.metadata())?.is_none() {
            return Ok(None);
        }
        Ok(Some(match self.alarm_databases(session, |access| access.read) {
            None => ("db_id >= 0".to_owned(), Vec::new()),
            Some(ids) => (
                format!("db_id IN (-1{})", ", ?".repeat(ids.len())),
                ids.into_iter().map(Value::Int).collect(),
            ),
        }))
    }
}
