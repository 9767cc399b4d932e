//! CREATE and DROP CONTINUOUS QUERY.

use mnode::ContinuousChange;
use model::{Code, Error, Result};
use routing::MetadataChange;

use super::stored;
use super::timing::Timing;
use crate::context::Context;
use crate::source::{self, Purpose};
use crate::syntax::ast::{ContinuousQuery, Measurement, MeasurementName, Select, Source};

/// Stores the query with the database and the policy of each name. As in InfluxDB, that succeeds even if it can never run.
pub(crate) async fn create(cx: &Context, query: &ContinuousQuery) -> Result<()> {
    cx.engine.require_read(&cx.session, &query.database)?;
    let mut qualified = query.clone();
    let target = &mut qualified.into.target;
    let mut written = Measurement {
        database: target.database.take(),
        policy: target.policy.take(),
        name: MeasurementName::Exact(target.name.clone().unwrap_or_default()),
        place: target.place,
    };
    // That purpose needs WRITE and no READ.
    qualify(cx, &query.database, &mut written, Purpose::Delete).await?;
    (target.database, target.policy) = (written.database, written.policy);
    let mut sources = Vec::new();
    collect_sources(&mut qualified.into.select, &mut sources);
    for source in sources {
        qualify(cx, &query.database, source, Purpose::Show).await?;
    }
    let text = qualified.to_string();
    if let Err(error) = Timing::of(&*stored::parse(&text)?) {
        cx.warn(format!("the continuous query cannot run: {}", gateway_http::describe(&error)));
    }
    change(cx, ContinuousChange::Create { database: query.database.clone(), name: query.name.clone(), text })
        .await
}

pub(crate) async fn drop_query(cx: &Context, database: &str, name: &str) -> Result<()> {
    change(cx, ContinuousChange::Drop { database: database.to_owned(), name: name.to_owned() }).await
}

async fn change(cx: &Context, change: ContinuousChange) -> Result<()> {
    cx.engine.change_metadata(&cx.session, MetadataChange::continuous(change)).await
}

pub(super) fn collect_sources<'a>(select: &'a mut Select, found: &mut Vec<&'a mut Measurement>) {
    for source in &mut select.sources {
        match source {
            Source::Measurement(measurement) => found.push(measurement),
            Source::Subquery(subquery) => collect_sources(subquery, found),
        }
    }
}

/// Completes a name, and checks its policy and the user's privilege. The parameter `db` takes precedence over `on`.
async fn qualify(cx: &Context, on: &str, name: &mut Measurement, purpose: Purpose) -> Result<()> {
    let database =
        name.database.get_or_insert_with(|| cx.database.as_deref().unwrap_or(on).to_owned()).clone();
    // The lookup reports a database that is missing or hidden.
    let default = || {
        Some(
            cx.engine
                .metadata()
                .catalog()
                .database(&database)
                .ok()?
                .info
                .options
                .default_policy_name()
                .to_owned(),
        )
    };
    name.policy = name.policy.take().or_else(|| cx.policy.clone()).or_else(default);
    match (source::measurements(cx, None, std::slice::from_ref(name), purpose).await, &name.policy) {
        (Err(error), Some(policy)) if error.code() == Code::InvalidParameters => {
            Err(Error::text(error.code(), format!("retention policy not found: {database}.{policy}"))
                .hint(error.help()))
        }
        (found, _) => found.map(drop),
    }
}
