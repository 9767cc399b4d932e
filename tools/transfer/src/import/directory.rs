//! The files in the directory that `tidemark export` wrote for a database.

use std::path::{Component, Path};

use client::Connection;
use import::excerpt;
use import::export_schema::{ExportIndex, INDEX_FILE, IndexEntry};
use model::{Code, Error, Result, quote_name, quote_text};
use tool_common::note;

use super::args::ImportArgs;
use super::schema_files::read_json;
use crate::query::stored_default_policy;

/// Millions of tables.
const INDEX_BYTES_MAX: usize = 512 << 20;

/// The arguments for each file, and the exported `DEFAULT_POLICY`. All files are checked to exist before any is imported.
pub(super) fn imports(args: &ImportArgs) -> Result<(Vec<ImportArgs>, Option<String>)> {
    if !args.options.ts.is_empty() || !args.options.tags.is_empty() {
        return Err(Error::with(Code::InvalidParameters, "--ts and --tags do not apply to a directory")
            .hint("remove them, or import one file"));
    }
    let path = args.file.join(INDEX_FILE);
    let damaged = |cause: &str| {
        Error::text(
            Code::Io,
            format!("cannot read the export: path={} cause={}", path.display(), excerpt(cause)),
        )
        .hint("a directory must be a finished `tidemark export` of a database; import other files one by one")
    };
    let index: ExportIndex = read_json(&path, INDEX_BYTES_MAX).map_err(|cause| damaged(&cause))?;
    let import = |IndexEntry { table, file }| {
        let parts: Vec<_> = Path::new(&file).components().collect();
        if !matches!(parts[..], [Component::Normal(_)]) || !args.file.join(&file).is_file() {
            return Err(damaged(&format!("no file {file}")));
        }
        // Without its tags, the rows of all child tables would go to one table.
        if Path::new(&file).extension().is_some_and(|extension| extension == "xlsx") {
            let detail = format!("{} holds workbooks, which have no schema", args.file.display());
            return Err(Error::with(Code::InvalidParameters, detail)
                .hint("import each file into DB.TABLE, with --tags for a super table"));
        }
        let mut into = args.into.clone();
        into.name.table = table;
        Ok(ImportArgs { file: args.file.join(&file), into, ..args.clone() })
    };
    let imports = index.tables.into_iter().map(import).collect::<Result<Vec<_>>>()?;
    Ok((imports, index.default_policy))
}

/// Gives a new database the exported `DEFAULT_POLICY`. Any other keeps its own, because writers may use that name.
pub(super) async fn name_default_policy(
    connection: &Connection,
    database: &str,
    wanted: &str,
    is_new: bool,
) -> Result<()> {
    if stored_default_policy(connection, database).await?.is_none_or(|current| current == wanted) {
        return Ok(());
    }
    let alter = format!("ALTER DATABASE {} DEFAULT_POLICY {}", quote_name(database), quote_text(wanted));
    if is_new {
        match connection.sql(&alter).await.map(drop) {
            Ok(()) => {
                note(&format!("named the default retention policy: {alter}"));
                return Ok(());
            }
            Err(error) => note(&format!("cannot name the default retention policy: {}", error.message())),
        }
    }
    note(&format!(
        "the export has another default retention policy: InfluxQL gives other answers until you run {alter}"
    ));
    Ok(())
}
