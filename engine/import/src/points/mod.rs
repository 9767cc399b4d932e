//! Loads a file of InfluxDB line protocol. The server turns its points into tables, as it does for live writes.

mod check;
mod load;
mod reader;
mod survey;
#[cfg(test)]
mod tests;

use encoding_rs::Encoding;
use model::{Code, Error, Precision, Result, TimeUnit, quote_name};

use self::check::Checker;
use self::load::{Loader, Sink};
use self::reader::PointReader;
use self::survey::{Survey, Unit, other_format};
use crate::detect::is_parquet;
use crate::file::create_database;
use crate::options::Options;
use crate::parse::time_format::TimeFormat;
use crate::read::source::Source;
use crate::read::{decoder, workbook};
use crate::report::{Reporter, Summary};
use crate::table::Database;
use crate::target::{Server, Target};

/// InfluxDB keeps points for ever by default.
const NEW_KEEP_S: i64 = 36_500 * 86_400;

/// Writes lines to the session's current database: all of them, or none. The error of an invalid line has its place.
pub type WriteLines<'a> = &'a dyn Fn(&str, TimeUnit) -> Result<()>;

/// A file of line protocol whose timestamps have a known unit.
pub struct PointFile {
    source: Source,
    encoding: &'static Encoding,
    args: Options,
    survey: Survey,
    unit: Unit,
}

impl PointFile {
    /// Reads the whole file. It needs no server.
    ///
    /// # Errors
    /// [`Code::InvalidParameters`] if it is not line protocol, or a flag does not apply. Others if it cannot be read,
    /// mixes databases, or leaves the unit of its timestamps open.
    pub fn open(source: Source, args: Options) -> Result<Self> {
        let head = source.head()?;
        if workbook::has_magic(&head) || is_parquet(&head) {
            return Err(other_format(&format!("file={} is not text", source.name())));
        }
        let encoding = decoder::encoding_of(&source, args.encoding)?;
        let survey = Survey::of(PointReader::open(&source, encoding), source.name())?;
        check_flags(&args)?;
        let unit = match &args.time_format {
            Some(TimeFormat::Unix(unit)) => Unit::of_flag(*unit),
            Some(_) => {
                let detail = "--time-format: the timestamps of line protocol are Unix times";
                return Err(Error::with(Code::InvalidParameters, detail)
                    .hint("give unix, unix_ms, unix_us or unix_ns"));
            }
            None => survey.unit(source.name())?,
        };
        Ok(Self { source, encoding, args, survey, unit })
    }

    /// Loads the points, and creates the database if it is missing. `now_s` is the Unix time.
    ///
    /// # Errors
    /// What stops the import before its first write. A later failure is in [`Summary::error`].
    pub fn import(
        self,
        server: &dyn Server,
        write: WriteLines<'_>,
        reporter: &dyn Reporter,
        now_s: i64,
    ) -> Result<Summary> {
        let Self { source, encoding, args, survey, unit } = self;
        let target = Target::new(server, &args);
        let existing = target.database()?;
        let gzip = if source.is_gzip() { "gzip, " } else { "" };
        reporter.note(&format!("detected {gzip}line protocol, {}; time in {}", encoding.name(), unit.name));
        let default_policy = if existing.is_some() { target.default_policy()? } else { None };
        if let Some(text) = survey.check_policy(default_policy.as_deref())? {
            reporter.note(&text);
        }
        survey.notes().iter().for_each(|text| reporter.note(text));
        // Live writers that follow the import send nanoseconds.
        let new = Database { precision: args.precision.unwrap_or(Precision::Ns), keep_s: NEW_KEEP_S };
        let database = existing.unwrap_or(new);
        if existing.is_none() {
            create_database(&target, &args, database, reporter)?;
        }
        let sink = if args.dry_run {
            Sink::DryRun(Box::new(Checker::new(server, &args, database, &survey.measurements, now_s)?))
        } else {
            server.execute(&format!("USE {}", quote_name(&args.into.database)))?;
            Sink::Server(write)
        };
        reporter.loading(survey.points);
        let loader = Loader::new(source.name(), &args, unit, database.precision, sink, reporter);
        Ok(loader.run(PointReader::open(&source, encoding)))
    }
}

fn check_flags(args: &Options) -> Result<()> {
    let flags = [
        ("--ts", !args.ts.is_empty()),
        ("--tags", !args.tags.is_empty()),
        ("--null", !args.null.is_empty()),
        ("--sheet", args.sheet.is_some()),
        ("--delimiter", args.delimiter.is_some()),
        ("--header-line", args.header_line.is_some()),
        ("--decimal", args.decimal.is_some()),
    ];
    let Some((flag, _)) = flags.iter().find(|(_, is_given)| *is_given) else { return Ok(()) };
    Err(Error::with(Code::InvalidParameters, format!("{flag} does not apply to line protocol"))
        .hint("remove it"))
}

/// Adds the file and the line to the reason why a point is invalid.
fn at_line(error: &Error, file: &str, line: u64) -> Error {
    let located = Error::text(error.code(), format!("file={file} line={line} {}", error.message()));
    match error.help() {
        "" => located,
        help => located.hint(help),
    }
}
