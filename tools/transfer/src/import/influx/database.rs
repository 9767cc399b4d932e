//! Finds or creates the target database.

use client::Connection;
use import::{Dnodes, Reporter as _, excerpt};
use model::{Code, DatabaseOptions, Error, Precision, Result, quote_name, quote_text};
use proto::influx::DefineRequest;

use super::catalog::{Catalog, quote};
use crate::import::report::Progress;
use crate::query::values;

/// The longest for nanoseconds. It is the upper limit of the policies' durations.
const NEW_KEEP_DAYS: u32 = 106_580;

pub(super) struct Database {
    pub precision: Precision,
    /// Tells it from an earlier database of the same name.
    pub created: String,
    /// The retention policy whose tables have no `_rp`.
    pub untagged_policy: String,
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
        warning.iter().for_each(|text| progress.note(text));
    }
    let (precision, created) =
        find(connection, name).await?.ok_or_else(|| Error::with(Code::DatabaseNotExist, name))?;
    if let Some(wanted) = wanted.filter(|wanted| *wanted != precision) {
        let text = format!("--precision {wanted}: database {name} exists and has precision={precision}");
        return Err(
            Error::text(Code::InvalidParameters, text).hint("remove --precision, or choose another --into")
        );
    }
    let untagged_policy = name_default_policy(connection, name, default, progress).await?;
    Ok(Database { precision, created, untagged_policy })
}

/// Fails unless the default policy has the name `wanted`, or can take it without changing what a query finds. Returns the
/// name of the policy whose tables have no `_rp`.
async fn name_default_policy(
    connection: &Connection,
    database: &str,
    wanted: &str,
    progress: &Progress,
) -> Result<String> {
    let request = DefineRequest { database: database.to_owned(), ..DefineRequest::default() };
    let described = connection.define_influx(request).await?;
    let (current, untagged) = (described.default_policy, described.untagged_policy);
    if current == wanted {
        return Ok(untagged);
    }
    let alter = format!("ALTER DATABASE {} {}", quote_name(database), policy_option(wanted));
    let first_table = format!(
        "SELECT table_name FROM information_schema.ins_tables WHERE db_name = {} LIMIT 1",
        quote_text(database)
    );
    if current != DatabaseOptions::AUTOGEN
        || current != untagged
        || !values(connection, &first_table).await?.is_empty()
    {
        let text = format!(
            "the default retention policy is {} in InfluxDB, and {} in database {database}",
            excerpt(wanted),
            excerpt(&current)
        );
        let switch = format!("ALTER RETENTION POLICY {} ON {} DEFAULT", quote(wanted), quote(database));
        let mut hint =
            format!("choose another --into; or, if the database has both policies, run {switch} in InfluxQL");
        if current == untagged {
            hint = format!("{hint}; or rename the default policy, which keeps its points, with {alter}");
        }
        return Err(Error::text(Code::InvalidParameters, text).hint(hint));
    }
    connection.sql(&alter).await.map_err(|error| error.about(format_args!("(the copy needs {alter})")))?;
    progress.note(&format!("named the default retention policy: {alter}"));
    Ok(wanted.to_owned())
}

fn policy_option(name: &str) -> String {
    format!("DEFAULT_POLICY {}", quote_text(name))
}

/// The precision and the creation time.
async fn find(connection: &Connection, name: &str) -> Result<Option<(Precision, String)>> {
    let name = quote_text(name);
    let sql =
        format!("SELECT `precision`, create_time FROM information_schema.ins_databases WHERE name = {name}");
    let rows = values(connection, &sql).await?;
    let Some([precision, created]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
    let precision =
        Precision::parse(&precision.to_string()).ok_or_else(|| Error::internal("unknown precision"))?;
    Ok(Some((precision, created.to_string())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::default_policy;

    #[test]
    fn the_default_policy_is_read_from_the_definition() {
        let read = |option: &str| default_policy(&format!("CREATE DATABASE `d` KEEP 30d {option}")).unwrap();
        assert_eq!(read(""), "autogen");
        for name in ["One Year", "it's", r"a\b"] {
            assert_eq!(read(&policy_option(name)), name);
        }
    }
}
