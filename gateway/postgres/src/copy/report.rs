//! What a load has stored and rejected, and how the client learns of it.

use query::literal::Warnings;

use crate::errors::{Notice, PgError};

/// How many rejected rows are described. The others are counted.
const LISTED_MAX: usize = 10;

/// Adds the table, the line and the column, if there is one.
pub(super) fn located(error: PgError, table: &str, line: u64, column: Option<&str>) -> PgError {
    let place =
        column.map_or_else(|| format!("line {line}"), |column| format!("line {line}, column {column}"));
    error.about(format_args!("at {place}")).context(format!("COPY {table}, {place}"))
}

/// Rows that could not be stored.
#[derive(Default)]
pub(super) struct Rejections {
    count: u64,
    /// The earliest, by line.
    listed: Vec<(u64, PgError)>,
}

impl Rejections {
    pub fn add(&mut self, line: u64, error: PgError) {
        self.count += 1;
        self.list(line, error);
    }

    pub fn merge(&mut self, other: Self) {
        self.count += other.count;
        other.listed.into_iter().for_each(|(line, error)| self.list(line, error));
    }

    fn list(&mut self, line: u64, error: PgError) {
        self.listed.insert(self.listed.partition_point(|(other, _)| *other < line), (line, error));
        self.listed.truncate(LISTED_MAX);
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn first(&self) -> Option<&PgError> {
        self.listed.first().map(|(_, error)| error)
    }

    /// A warning for each listed row.
    pub fn warnings(&self) -> impl Iterator<Item = Notice> {
        self.listed
            .iter()
            .map(|(_, error)| Notice::warning(error.state(), format!("rejected: {}", error.message())))
    }
}

/// What has become of the rows that were handed to the engine.
#[derive(Default)]
pub(super) struct Progress {
    pub stored: u64,
    pub warnings: Warnings,
    pub rejections: Rejections,
    /// The line of the last stored row.
    pub last_line: u64,
    /// The first and last line of a write that failed, and may have reached some vgroups.
    pub uncertain_lines: Option<[u64; 2]>,
}

impl Progress {
    /// Adds the progress of a later batch.
    pub fn merge(&mut self, later: Self) {
        self.stored += later.stored;
        self.warnings += later.warnings;
        self.rejections.merge(later.rejections);
        self.last_line = self.last_line.max(later.last_line);
        self.uncertain_lines = self.uncertain_lines.or(later.uncertain_lines);
    }

    /// Says in the error that ends a load what has been stored. `is_complete` is set if every row has been tried.
    pub fn explain(&self, error: PgError, is_complete: bool) -> PgError {
        let Self { stored, last_line, .. } = self;
        let detail = match self.uncertain_lines {
            Some([first, last]) => format!(
                "Besides these, some rows of lines {first} to {last} may be stored, and no later ones. Loading a row \
                 again replaces it."
            ),
            None if *stored == 0 => "Nothing was stored.".to_owned(),
            None if is_complete => {
                "Every row that was not rejected is stored, since there are no transactions. With \
                                    ON_ERROR ignore, rejected rows give only warnings."
                    .to_owned()
            }
            None => format!("The last stored row is that of line {last_line}. Later lines were not loaded."),
        };
        error
            .about(format_args!("(rows stored: {stored}, rejected: {})", self.rejections.count))
            .detail(detail)
    }
}
