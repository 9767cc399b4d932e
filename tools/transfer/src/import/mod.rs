//! `tidemark import`: detects how a file is written, reports that, and loads its rows.
//!
//! The layers, each using only those before it: `parse` (one cell), `read` (bytes to blocks of rows), `detect` (the format and
//! what each column holds), `plan` (input columns to table columns), `load` (rows to writes), `report` (stderr).
//! The input is read several times and never held in memory.

mod args;
mod detect;
mod directory;
mod load;
mod message;
mod parse;
mod plan;
mod read;
mod report;
mod table;
mod target;

use model::Result;
use tool_common::unix_time_ns;

pub use args::ImportArgs;
use detect::Detected;
use load::{Destination, Job, Sender};
use plan::{Plan, new_table};
use read::source::Source;
use table::Table;
use target::Target;

/// Runs the command.
pub(super) async fn run(args: ImportArgs) -> Result<()> {
    let imports = if args.file.is_dir() { directory::imports(&args)? } else { vec![args] };
    for args in imports {
        import_file(args).await?;
    }
    Ok(())
}

async fn import_file(mut args: ImportArgs) -> Result<()> {
    let (source, mut notes) = (Source::open(&args.file)?, Vec::new());
    let input = match detect::exported::open(&source, &mut args, &mut notes)? {
        Some(input) => input,
        None => detect::open(source, &args, &mut notes)?,
    };
    let target = Target::connect(&args).await?;
    let existing = target.table().await?;
    let args = ImportArgs { server_zone: target.zone().await?, ..args.clone() };
    let detected = detect::columns(input, &args, existing.as_ref(), &mut notes)?;
    let import = Import { args: &args, target, detected, notes };
    let job = match &existing {
        Some(table) => import.prepare_existing(table).await?,
        None => import.prepare_new().await?,
    };
    import.load(job, existing.is_none()).await
}

struct Import<'a> {
    args: &'a ImportArgs,
    target: Target<'a>,
    detected: Detected,
    notes: Vec<String>,
}

impl Import<'_> {
    fn plan_and_report(&self, table: &Table) -> Result<Job<'_>> {
        let plan = Plan::new(&self.detected, table, self.args)?;
        report::detected(&self.detected, &plan, &self.notes);
        Job::new(&self.detected.input, self.args, plan)
    }

    async fn prepare_existing(&self, table: &Table) -> Result<Job<'_>> {
        let mut job = self.plan_and_report(table)?;
        if !table.tags.is_empty() {
            match self.target.children(table).await? {
                Some(children) => job.children = children,
                None => report::unchecked_children(self.args),
            }
        }
        Ok(job)
    }

    async fn prepare_new(&self) -> Result<Job<'_>> {
        let Self { args, target, detected, .. } = self;
        let now_s = unix_time_ns() / 1_000_000_000;
        let existing = target.database().await?;
        let database = existing.map_or_else(|| new_table::database(detected, args, now_s), Ok)?;
        let table = new_table::table(detected, args, database, now_s)?;
        let job = self.plan_and_report(&table)?;
        load::check_first_row(&job)?;
        tokio::task::block_in_place(|| load::overwrites::check(&job, detected))?;
        if existing.is_none() {
            let dnodes = target.dnodes().await?;
            let options = database.options(dnodes.replicas());
            if !args.dry_run {
                target.create_database(&options).await?;
            }
            report::new_database(args, &options);
            if dnodes.replicas() == 1 && !args.dry_run {
                dnodes.note_single_replica(&args.into.database);
            }
        }
        if !args.dry_run {
            target.create_table(&table).await?;
        }
        report::new_table(args, &table, &new_table::notes(detected, &job.plan));
        Ok(job)
    }

    async fn load(&self, mut job: Job<'_>, is_new_table: bool) -> Result<()> {
        let writer = if self.args.dry_run { None } else { Some(self.target.writer().await?) };
        if let Some(writer) = &writer {
            // Another client may have created or altered the table in the meantime.
            job.plan = Plan::new(&self.detected, &Table::of(writer.target()), self.args)?;
        }
        let mut sender =
            writer.as_ref().map(|writer| Sender::new(writer, &job.plan.column_names())).transpose()?;
        let mut outcome = tokio::task::block_in_place(|| {
            let destination = sender.as_mut().map(|sender| sender as &mut dyn Destination);
            load::run(&job, destination, &report::Progress::new(self.detected.profile.rows))
        });
        // A new table holds only this file's rows, so its size gives the exact number of repeats.
        if outcome.repeats.is_lower_bound
            && is_new_table
            && outcome.written > 0
            && let Ok(Some(stored)) = self.target.count().await
        {
            outcome.repeats.count = outcome.written.saturating_sub(stored);
            outcome.repeats.is_lower_bound = false;
        }
        report::summary(self.args, &outcome, is_new_table);
        outcome.error.map_or(Ok(()), Err)
    }
}
