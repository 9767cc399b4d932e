//! The files in the directory that `tidemark export` wrote for a database.

use std::path::{Component, Path};

use import::excerpt;
use import::export_schema::{ExportIndex, INDEX_FILE, IndexEntry};
use model::{Code, Error, Result};

use super::args::ImportArgs;
use super::schema_files::read_json;

/// Millions of tables.
const INDEX_BYTES_MAX: usize = 512 << 20;

/// The arguments for each file. All files are checked to exist before any is imported.
pub(super) fn imports(args: &ImportArgs) -> Result<Vec<ImportArgs>> {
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
    index.tables.into_iter().map(import).collect()
}
