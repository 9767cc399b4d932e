//! Prints the results of the commands that run one statement.

use std::io::{self, Write as _};

use client::{Connection, QueryResult};
use model::{Result, Zone};

use crate::output::{Format, Printer};
use crate::report::{note, output_failed};

/// Runs a statement and prints its rows, with times in UTC.
pub async fn print_rows(connection: &Connection, statement: &str, format: Format) -> Result<()> {
    let mut result = connection.sql(statement).await?;
    let columns = result.columns().to_vec();
    let mut printer = Printer::new(io::stdout(), format, Zone::UTC);
    printer.begin(&columns).map_err(output_failed)?;
    while let Some(batch) = result.next_batch().await? {
        printer.rows(&columns, &batch).map_err(output_failed)?;
    }
    printer.end().map_err(output_failed)
}

/// Prints the notes of a statement's summary on stderr, each after `prefix`.
pub fn print_notes(result: &QueryResult, prefix: &str) {
    for line in result.summary().into_iter().flat_map(|summary| summary.note.lines()) {
        note(&format!("note: {prefix}{line}"));
    }
}

/// Prints a line on stdout.
pub fn print_line(text: &str) -> Result<()> {
    writeln!(io::stdout(), "{text}").map_err(output_failed)
}
