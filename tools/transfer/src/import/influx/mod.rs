//! Copies a database from a running InfluxDB 1.
//!
//! Points get the tables that live writes would give them, but travel as typed rows. Line protocol over the SDK has no
//! retention policy, reads the time 0 as now, and cannot spell every name.
//!
//! Each layer imports only those below it:
//!
//! 1. `compare`, `copy`, `columns`: the final check, the loop over time windows, and fields that need an explanation.
//! 2. `definitions`, `extras`: policies and continuous queries in the target, and what the source has besides points.
//! 3. `sink`, `state`: points to batches, and what has been copied.
//! 4. `job`, `table`, `database`: what the steps share, and the target's schema.
//! 5. `select`, `catalog`: the source's points, and its policies, measurements and fields.
//! 6. `field`, `http`: the types of a field, and InfluxDB's `/query`.
//! 7. `address`, `args`: the URL and the flags.

mod address;
mod args;
mod catalog;
mod columns;
mod compare;
mod copy;
mod database;
mod definitions;
mod extras;
mod field;
mod http;
mod job;
mod select;
mod sink;
mod state;
mod table;

use std::collections::BTreeMap;

use import::{Observer as _, Reporter as _, Summary};
use model::{Code, Error, Result};
use tool_common::connect::shared;

use self::address::Address;
pub(super) use self::address::is_url;
pub(super) use self::args::{InfluxArgs, check};
use self::catalog::Catalog;
use self::definitions::Definitions;
use self::extras::Extras;
use self::http::Influx;
use self::job::Job;
use self::state::State;
use super::args::ImportArgs;
use super::report::Progress;

/// Fails with what stops the copy before it reads points. A later failure is in [`Summary::error`].
pub(super) async fn run(args: &ImportArgs) -> Result<Summary> {
    let address = Address::of(&args.file).map_err(|text| Error::with(Code::InvalidParameters, text))?;
    let connection = shared(&args.connect.settings()).await?;
    let source = Influx::new(address, args.influx.influx_ca.as_deref())?;
    let (mut catalog, progress) = (Catalog::read(&source).await?, Progress::new());
    for error in &catalog.unreadable {
        if !args.options.skips_errors() {
            return Err(error.clone());
        }
        progress.skipped(error);
    }
    columns::prefer_newest_numbers(&source, &mut catalog.parts).await?;
    let extras = Extras::read(&source).await?;
    let name = args.into.database_for(&source.address.database);
    let database = database::prepare(&connection, name, args.options.precision, &catalog, &progress).await?;
    let identity = format!("{:?} into {name:?} created {}", source.address.shown, database.created);
    let mut state = State::open(args.influx.state_path(name), &identity)?;
    let mut job = Job {
        source: &source,
        connection: &connection,
        database: name,
        precision: database.precision,
        rounds_times: args.options.precision.is_some(),
        skips_errors: args.options.skips_errors(),
        progress: &progress,
        untagged_policy: &database.untagged_policy,
        keep_minutes: BTreeMap::new(),
    };
    let definitions = Definitions::with_policies(&mut job, &catalog, extras).await?;
    let mut summary = Summary { rows: 0, written: 0, skipped: 0, repeats: 0, notes: Vec::new(), error: None };
    for copied in state.all() {
        copied.rows.add_to(&mut summary);
    }
    if summary.rows > 0 {
        progress.note(&format!("resuming from {}: rows={} were read before", state.name(), summary.rows));
    }
    summary.error = copy_and_compare(&job, &catalog, definitions, &mut state, &mut summary).await.err();
    if !state.is_removed() {
        summary.notes.push(format!("the same command resumes the copy from {}", state.name()));
    }
    Ok(summary)
}

async fn copy_and_compare(
    job: &Job<'_>,
    catalog: &Catalog,
    definitions: Definitions,
    state: &mut State,
    summary: &mut Summary,
) -> Result<()> {
    job.copy(&catalog.parts, state, summary).await?;
    let comparison = compare::run(job, state).await?;
    summary.notes.extend(columns::notes(job, &catalog.parts).await?);
    // Only now, because a continuous query would replace copied rollups with those of half of the points.
    definitions.finish(job, &mut summary.notes).await?;
    // Resuming could not repair a mismatch, so the next run starts again in either case.
    state.remove()?;
    comparison.report(&mut summary.notes)
}
