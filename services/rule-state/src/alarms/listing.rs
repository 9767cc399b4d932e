//! Counts and pages the alarms that a user may read. Unlike SHOW ALARMS, it does not create their table.

use std::ops::Range;

use engine::Session;
use futures::future::BoxFuture;
use model::rules::{Alarm, Severity};
use model::{Result, Value};

use super::row::{ALARMS, COLUMNS, Row};
use crate::service::RuleState;

/// Selects alarms.
#[derive(Clone, Copy, Debug)]
pub struct AlarmFilter<'a> {
    /// Some of [`Alarm::STATUSES`].
    pub statuses: &'a [&'a str],
    /// `None` selects all.
    pub severity: Option<Severity>,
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
}

impl AlarmFilter<'_> {
    /// Whether it selects the alarms of `count`.
    #[must_use]
    pub fn selects(&self, count: &AlarmCount) -> bool {
        self.statuses.contains(&count.status.as_str())
            && self.severity.is_none_or(|own| own == count.severity)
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
            let sql = format!(
                "SELECT {COLUMNS} FROM alarms WHERE {readable} AND `status` IN (''{}){} \
                 ORDER BY row_key DESC LIMIT {} OFFSET {}",
                ", ?".repeat(filter.statuses.len()),
                if filter.severity.is_some() { " AND severity = ?" } else { "" },
                positions.len(),
                positions.start,
            );
            values.extend(filter.statuses.iter().map(|status| Value::Text((*status).to_owned())));
            values.extend(filter.severity.map(|severity| Value::Text(severity.name().to_owned())));
            let writable = self.alarm_databases(session, |access| access.write);
            let mut alarms = Vec::new();
            self.read_state_rows(&sql, values, |cells| {
                alarms.extend(Row::read(cells).map(|Row { database, alarm }| ListedAlarm {
                    alarm,
                    may_change: writable.as_ref().is_none_or(|ids| ids.contains(&database)),
                }));
                Ok(())
            })
            .await?;
            Ok(alarms)
        })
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
