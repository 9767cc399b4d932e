//! Finds or creates the target database.

use std::rc::Rc;

use client::Connection;
use import::{Dnodes, Reporter as _, excerpt};
use model::{Code, DatabaseOptions, Error, Precision, Result, Value, quote_name, quote_text};

use super::catalog::{Catalog, Policy};
use crate::import::report::Progress;
use crate::query::{default_policy, values};

/// The longest for nanoseconds. InfluxDB deletes whole shards, so some points are older than their policy.
const NEW_KEEP_DAYS: u32 = 106_580;
/// Three times the default DURATION.
const KEEP_DAYS_MIN: u64 = 30;

pub(super) struct Database {
    pub precision: Precision,
    /// Tells it from an earlier database of the same name.
    pub created: String,
}

pub(super) async fn prepare(
    connection: &Connection,
    name: &str,
    wanted: Option<Precision>,
    catalog: &Catalog,
    progress: &Progress,
) -> Result<Database> {
    let default = catalog.default_policy();
    if find(connection, name).await?.is_none() {
        let dnodes = Dnodes::of(values(connection, Dnodes::QUERY).await)?;
        let replica =
            if dnodes.replicas() == 1 { String::new() } else { format!(" REPLICA {}", dnodes.replicas()) };
        let policy = if default == DatabaseOptions::AUTOGEN {
            String::new()
        } else {
            format!(" {}", policy_option(default))
        };
        let options =
            format!("PRECISION '{}' KEEP {NEW_KEEP_DAYS}{replica}{policy}", wanted.unwrap_or(Precision::Ns));
        connection.sql(&format!("CREATE DATABASE IF NOT EXISTS {} {options}", quote_name(name))).await?;
        progress.note(&format!("created database {name}: {options}"));
        let warning = dnodes.single_replica_warning(name).filter(|_| dnodes.replicas() == 1);
        warning
            .into_iter()
            .chain(retention_note(name, &catalog.policies))
            .for_each(|text| progress.note(&text));
    }
    let database = find(connection, name).await?.ok_or_else(|| Error::with(Code::DatabaseNotExist, name))?;
    if let Some(wanted) = wanted.filter(|wanted| *wanted != database.precision) {
        let text =
            format!("--precision {wanted}: database {name} exists and has precision={}", database.precision);
        return Err(
            Error::text(Code::InvalidParameters, text).hint("remove --precision, or choose another --into")
        );
    }
    name_default_policy(connection, name, default, progress).await?;
    Ok(database)
}

/// Fails unless the default policy has the name `wanted`, or can take it without changing what a query finds.
async fn name_default_policy(
    connection: &Connection,
    database: &str,
    wanted: &str,
    progress: &Progress,
) -> Result<()> {
    let shown = values(connection, &format!("SHOW CREATE DATABASE {}", quote_name(database))).await?;
    let Some([_, Value::Text(definition)]) = shown.first().map(Vec::as_slice) else {
        return Err(Error::internal("a database without a definition"));
    };
    let current = default_policy(definition)?;
    if current == wanted {
        return Ok(());
    }
    let alter = format!("ALTER DATABASE {} {}", quote_name(database), policy_option(wanted));
    let first_table = format!(
        "SELECT table_name FROM information_schema.ins_tables WHERE db_name = {} LIMIT 1",
        quote_text(database)
    );
    if current != DatabaseOptions::AUTOGEN || !values(connection, &first_table).await?.is_empty() {
        let text = format!(
            "the default retention policy is {} in InfluxDB, and {} in database {database}",
            excerpt(wanted),
            excerpt(&current)
        );
        let hint =
            format!("choose another --into, or rename the policy, which keeps its points, with {alter}");
        return Err(Error::text(Code::InvalidParameters, text).hint(hint));
    }
    connection.sql(&alter).await.map_err(|error| error.about(format_args!("(the copy needs {alter})")))?;
    progress.note(&format!("named the default retention policy: {alter}"));
    Ok(())
}

fn policy_option(name: &str) -> String {
    format!("DEFAULT_POLICY {}", quote_text(name))
}

async fn find(connection: &Connection, name: &str) -> Result<Option<Database>> {
    let name = quote_text(name);
    let sql =
        format!("SELECT `precision`, create_time FROM information_schema.ins_databases WHERE name = {name}");
    let rows = values(connection, &sql).await?;
    let Some([precision, created]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
    let precision =
        Precision::parse(&precision.to_string()).ok_or_else(|| Error::internal("unknown precision"))?;
    Ok(Some(Database { precision, created: created.to_string() }))
}

/// Says which points no longer expire.
fn retention_note(database: &str, policies: &[Rc<Policy>]) -> Option<String> {
    let finite = policies.iter().filter_map(|policy| Some((policy.name.as_str(), policy.duration_hours?)));
    let longest_hours = finite.clone().map(|(_, hours)| hours).max()?;
    let names = Vec::from_iter(finite.map(|(name, hours)| format!("{} ({hours}h)", excerpt(name))));
    let remedy = if names.len() == policies.len() {
        let days = longest_hours.div_ceil(24).max(KEEP_DAYS_MIN);
        format!("to delete old points, run ALTER DATABASE {} KEEP {days}d", quote_name(database))
    } else {
        "all policies share the database's KEEP".to_owned()
    };
    Some(format!("the points of {} no longer expire: {remedy}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_policy_is_read_from_the_definition() {
        let read = |option: &str| default_policy(&format!("CREATE DATABASE `d` KEEP 30d {option}")).unwrap();
        assert_eq!(read(""), "autogen");
        for name in ["One Year", "it's", r"a\b"] {
            assert_eq!(read(&policy_option(name)), name);
        }
    }

    #[test]
    fn a_shorter_keep_is_suggested_only_if_all_policies_expire() {
        let policy = |duration_hours: Option<u64>| {
            Rc::new(Policy { name: "p".to_owned(), stored_name: None, duration_hours, cuts_ns: Vec::new() })
        };
        assert_eq!(retention_note("d", &[policy(None)]), None);
        assert!(retention_note("d", &[policy(Some(1)), policy(Some(721))]).unwrap().ends_with("KEEP 31d"));
        assert!(!retention_note("d", &[policy(Some(1)), policy(None)]).unwrap().contains("ALTER"));
    }
}
