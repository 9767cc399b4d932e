//! `tidemark import`: loads files with the crate `import`, or copies from InfluxDB, and reports on stderr.

mod args;
mod directory;
mod exported_keep;
mod influx;
mod plan;
mod report;
mod schema_files;
mod sender;
mod server;

use std::process::ExitCode;

use import::{DataFile, Options, PointFile, Reporter, Source};
use model::{Code, Result, TimeUnit};
use tool_common::connect::shared;
use tool_common::{print_error, unix_time_ns};

pub use args::ImportArgs;
use plan::PlanPrinter;
use report::Progress;
use server::Remote;

use crate::query::stored_default_policy;

const USAGE_ERROR_STATUS: u8 = 2;

/// Runs the command.
pub(super) async fn run(args: ImportArgs) -> Result<ExitCode> {
    if influx::is_url(&args.file) {
        let summary = influx::run(&args).await?;
        report::summary(&summary, false);
        return summary.error.map_or(Ok(ExitCode::SUCCESS), Err);
    }
    if !args.file.is_dir() {
        return import_files(vec![args]).await;
    }
    let (imports, policy) = directory::imports(&args)?;
    let Some(policy) = policy.filter(|_| !args.options.dry_run) else { return import_files(imports).await };
    let (connection, database) = (shared(&args.connect.settings()).await?, &args.into.name.database);
    let is_new = stored_default_policy(&connection, database).await?.is_none();
    let status = import_files(imports).await;
    // Also after a failure, because the next run finds an existing database.
    let named = directory::name_default_policy(&connection, database, &policy, is_new).await;
    status.and_then(|status| named.map(|()| status))
}

async fn import_files(imports: Vec<ImportArgs>) -> Result<ExitCode> {
    for args in imports {
        let status = import_file(args).await?;
        if status != ExitCode::SUCCESS {
            return Ok(status);
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn import_file(args: ImportArgs) -> Result<ExitCode> {
    let ImportArgs { file, into, print_plan, plan, options, connect, .. } = args;
    let is_dry_run = options.dry_run || print_plan;
    let options = Options { into: into.name, dry_run: is_dry_run, ..*options };
    let options = match plan {
        Some(path) => plan::apply(&path, options)?,
        None => options,
    };
    let source = Source::open(&file)?;
    let now_s = || unix_time_ns() / 1_000_000_000;
    let summary = if options.into.table.is_empty() {
        let file = match PointFile::open(source, options) {
            // Only the content tells whether `--into` needs a table, and which flags apply.
            Err(error) if error.code() == Code::InvalidParameters => {
                print_error(&error, false);
                return Ok(ExitCode::from(USAGE_ERROR_STATUS));
            }
            file => file?,
        };
        let server = Remote(shared(&connect.settings()).await?);
        let write = |lines: &str, unit: TimeUnit| server.write_lines(lines, unit);
        tokio::task::block_in_place(|| file.import(&server, &write, &Progress::new(), now_s()))?
    } else {
        let (database, table) = (options.into.database.clone(), options.into.table.clone());
        // With --name, a child would miss its own KEEP and get that of its super table.
        let may_get_keep = !is_dry_run && options.name.is_none() && file.is_file();
        let data = DataFile::open(source, schema_files::sidecar(&file), options)?;
        let server = Remote(shared(&connect.settings()).await?);
        let gets_keep = may_get_keep
            && server.0.writer(&database, &table).await.is_err_and(|error| {
                matches!(error.code(), Code::DatabaseNotExist | Code::TableNotExist | Code::StableNotExist)
            });
        let summary = tokio::task::block_in_place(|| {
            let progress = Progress::new();
            let reporter: &dyn Reporter = if print_plan { &PlanPrinter(&progress) } else { &progress };
            data.import(&server, reporter, now_s())
        })?;
        if gets_keep && summary.error.is_none() {
            exported_keep::restore(&server.0, &file, &database, &table, now_s()).await;
        }
        summary
    };
    report::summary(&summary, is_dry_run);
    summary.error.map_or(Ok(ExitCode::SUCCESS), Err)
}
