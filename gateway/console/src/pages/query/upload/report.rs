//! What a preview or an import has found.

use import::export_schema::Role;
use import::{Sample, Summary, TableName};
use maud::{Html, html};
use model::{DataType, Error, SqlDialect};

use crate::pages::query::names::qualified;
use crate::pages::query::table::rows_text;
use crate::ui::{self, Section, Tone, format};

pub(super) const SAMPLE_ROWS: usize = 10;
/// Further rejected lines are only counted.
pub(super) const REJECTED_MAX: usize = 100;
const COLUMNS_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Report {
    pub into: TableName,
    pub tags: Vec<String>,
    pub is_preview: bool,
    /// Whether the table existed before.
    pub has_table: bool,
    pub sample: Sample,
    /// As `--print-plan` writes it. Empty if the preview stopped earlier.
    pub plan: String,
    pub notes: Vec<String>,
    pub rejected: Vec<Error>,
    /// `None` if it stopped before the rows were loaded.
    pub summary: Option<Summary>,
    pub error: Option<Error>,
}

impl Report {
    /// Whether it ran to its end and found rows to write.
    pub fn is_valid(&self) -> bool {
        self.error.is_none() && self.summary.as_ref().is_some_and(|summary| summary.rows > summary.skipped)
    }

    pub fn render(&self) -> Html {
        let closing = self.summary.iter().flat_map(|summary| &summary.notes);
        let notes = Vec::from_iter(self.notes.iter().chain(closing));
        html! {
            h2 { (if self.is_preview { "Preview" } else { "Result" }) }
            @if let Some(error) = &self.error { (ui::error(error)) }
            // A preview that stopped has counted only some of the rows.
            @if let Some(summary) = self.summary.as_ref().filter(|_| self.error.is_none() || !self.is_preview) {
                (self.outcome(summary))
            }
            @if self.is_preview && !self.sample.columns.is_empty() { (first_rows(&self.sample)) }
            @if !self.rejected.is_empty() { (self.rejected_lines()) }
            @if !notes.is_empty() {
                h3 { "Notes" }
                ul.notes { @for note in notes { li { (note) } } }
            }
            @if !self.plan.is_empty() {
                (ui::fold("plan", "Plan", html! {
                    p.muted { "To change names or types, save and edit this text, and pass it to " code { "tidemark import --plan" } "." }
                    pre { (self.plan) }
                }))
            }
        }
    }

    fn outcome(&self, summary: &Summary) -> Html {
        let TableName { database, table } = &self.into;
        let name = qualified(&[database, table], SqlDialect::Tdengine);
        let sql = format!("SELECT * FROM {name} LIMIT 1000;");
        let (label, count) = match self.is_preview {
            true => ("Valid", summary.rows - summary.skipped),
            false => ("Written", summary.written),
        };
        html! {
            @if self.is_valid() && !self.is_preview {
                (ui::notice(Tone::Good, html! {
                    "Imported " (rows_text(count)) " into " code { (name) } ". "
                    a href=(ui::href(Section::Query.path(), &[("sql", &sql)])) { "Query the table" }
                }))
            } @else if self.is_preview && self.has_table {
                (ui::notice(Tone::Warning, html! {
                    code { (name) } " exists. The rows are added to it, and replace stored rows with the same time."
                }))
            }
            div.stats {
                (ui::stat(label, format::count(count), html! { "of " (rows_text(summary.rows)) }))
                (ui::stat("Rejected", format::count(summary.skipped), "invalid lines"))
                (ui::stat("Colliding", format::count(summary.repeats), "merged or replaced lines"))
            }
        }
    }

    fn rejected_lines(&self) -> Html {
        let count = self.summary.as_ref().map_or(0, |summary| summary.skipped);
        html! {
            h3 { "Rejected lines" @if count > REJECTED_MAX as u64 { " (the first " (REJECTED_MAX) ")" } }
            ul.rejected aria-label="Rejected lines" tabindex="0" {
                @for error in &self.rejected {
                    li {
                        (without_file(error.message()))
                        // The code's own hint suggests skipping, which was just done.
                        @if error.help() != error.code().help() { div.muted { (error.help()) } }
                    }
                }
            }
        }
    }
}

/// The message from its line number on.
fn without_file(message: &str) -> &str {
    message.find(" line=").and_then(|at| message.get(at + 1..)).unwrap_or(message)
}

fn first_rows(sample: &Sample) -> Html {
    let columns = || sample.columns.iter().take(COLUMNS_MAX);
    let is_number = |data_type: Option<DataType>| data_type.is_some_and(|of| of.is_numeric());
    html! {
        div.scroll.grid role="region" aria-label="First rows" tabindex="0" {
            table {
                thead { tr {
                    th.number scope="col" { "Line" }
                    @for column in columns() {
                        th.number[is_number(column.data_type)] scope="col" title=(column.name) {
                            span { (column.name) }
                            @if let Some(data_type) = column.data_type { small { (data_type.to_string()) } " " }
                            @match column.role {
                                Role::Time => { (ui::badge(Tone::Good, "time")) }
                                Role::Tag => { (ui::badge(Tone::Neutral, "tag")) }
                                _ => {}
                            }
                        }
                    }
                } }
                tbody {
                    @for row in &sample.rows {
                        tr {
                            th.number scope="row" { (row.line) }
                            @for (cell, column) in row.cells.iter().zip(columns()) {
                                td.number[is_number(column.data_type)].null[cell.is_none()] {
                                    (cell.as_deref().unwrap_or("NULL"))
                                }
                            }
                        }
                    }
                }
            }
        }
        @if sample.columns.len() > COLUMNS_MAX {
            p.muted { "The first " (COLUMNS_MAX) " of " (format::count(sample.columns.len() as u64)) " columns." }
        }
    }
}
