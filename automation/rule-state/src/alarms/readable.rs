//! Decides which alarms a user may read: all of a database with READ, and otherwise those of her child tables.

use std::sync::Arc;

use engine::{ReadScope, Session};
use model::invariant::Invariant as _;
use model::rules::{ALARM_DETAILS_BYTES_MAX, EntityType};
use model::{Result, StableInfo, TableInfo, Value};

use super::row::{ALARMS, number_of};
use crate::service::RuleState;
use crate::state::KEY_OFFSET_NS;

/// Of more children than this, a condition names only those that have an alarm.
const NAMED_MAX: usize = 500;
/// Starts the last member of an alert's details. It counts the alarms of all tables.
const SUMMARY: &str = r#","summary":{"alarms":"#;

/// The parts of a query on the alarms of one user.
pub(super) struct Readable {
    /// Selects her alarms. It can be followed by `AND`.
    pub condition: String,
    /// The parameters of `condition`.
    pub values: Vec<Value>,
    /// Select this in place of the column `details`.
    pub details: String,
}

impl RuleState {
    /// `None` before the first alarm.
    pub(super) async fn readable_alarms(&self, session: &Session) -> Result<Option<Readable>> {
        session.check_open()?;
        let metadata = self.engine.metadata();
        if ALARMS.find(&metadata)?.is_none() {
            return Ok(None);
        }
        if metadata.privileges(&session.user).is_super() {
            let (condition, details) = ("db_id >= 0".to_owned(), "details".to_owned());
            return Ok(Some(Readable { condition, values: Vec::new(), details }));
        }
        let (restricted, whole): (Vec<_>, Vec<_>) =
            self.engine.read_scopes(session).into_iter().partition(ReadScope::is_restricted);
        let (mut alternatives, mut values) = (vec![in_databases(&whole)], Vec::new());
        for scope in &restricted {
            for stable in scope.database().stables.values() {
                let children = self.children_to_name(scope, stable).await?;
                if !children.is_empty() {
                    alternatives.push(of_children(scope, stable, &children, &mut values));
                }
            }
        }
        Ok(Some(Readable { condition: any_of(&alternatives), values, details: details(&restricted) }))
    }

    /// Some of the user's children of `stable`, among them all that have an alarm.
    async fn children_to_name(
        &self,
        scope: &ReadScope,
        stable: &Arc<StableInfo>,
    ) -> Result<Vec<Arc<TableInfo>>> {
        let children = self.engine.children_in_scope(scope, stable).await?;
        if let Some(children) = children.filter(|children| children.len() <= NAMED_MAX) {
            return Ok(children);
        }
        let sql = "SELECT DISTINCT originator FROM alarms WHERE db_id = ? AND stable_name = ?";
        let values = vec![Value::Int(number_of(scope.info())), Value::Text(stable.name.clone())];
        let mut names = Vec::new();
        self.read_state_rows(sql, values, |mut cells| {
            names.push(cells.text().invariant("an alarm has an originator")?.to_owned());
            Ok(())
        })
        .await?;
        let names = Vec::from_iter(names.iter().map(String::as_str));
        let tables = self.engine.tables_in_scope(scope, &names).await?.into_iter().flatten();
        Ok(tables.filter(|table| table.stable() == Some(stable.uid)).collect())
    }
}

fn in_databases(scopes: &[ReadScope]) -> String {
    let ids = String::from_iter(scopes.iter().map(|scope| format!(", {}", number_of(scope.info()))));
    format!("db_id IN (-1{ids})")
}

/// An alarm that was stored before its table was created belongs to an earlier table of that name. The alarms of alerts on
/// a query have no `stable_name`, so they never match: their details can hold the data of any table.
fn of_children(
    scope: &ReadScope,
    stable: &StableInfo,
    children: &[Arc<TableInfo>],
    values: &mut Vec<Value>,
) -> String {
    let name = |child: &Arc<TableInfo>| Value::Text(child.name.clone());
    values.extend([Value::Text(stable.name.clone()), Value::Text(EntityType::Device.name().to_owned())]);
    values.extend(children.iter().map(name));
    for child in children {
        values.extend([name(child), Value::Int(child.create_time_ns.saturating_add(KEY_OFFSET_NS))]);
    }
    format!(
        "db_id = {} AND stable_name = ? AND originator_type = ? AND originator IN (''{}) \
         AND CAST(row_key AS BIGINT) >= CASE originator{} END",
        number_of(scope.info()),
        ", ?".repeat(children.len()),
        " WHEN ? THEN ?".repeat(children.len()),
    )
}

/// Nests the conditions evenly, because the depth of an expression is limited.
fn any_of(conditions: &[String]) -> String {
    match conditions {
        [] => "FALSE".to_owned(),
        [only] => format!("({only})"),
        _ => {
            let (left, right) = conditions.split_at(conditions.len() / 2);
            format!("({} OR {})", any_of(left), any_of(right))
        }
    }
}

/// Leaves out the summary in the databases in which the user is restricted.
fn details(restricted: &[ReadScope]) -> String {
    if restricted.is_empty() {
        return "details".to_owned();
    }
    format!(
        "CASE WHEN {} AND POSITION('{SUMMARY}' IN details) > 0 \
         THEN CAST(CONCAT(SUBSTRING_INDEX(details, '{SUMMARY}', 1), '}}') AS VARCHAR({ALARM_DETAILS_BYTES_MAX})) \
         ELSE details END",
        in_databases(restricted)
    )
}
