//! The name of the table that a record goes to.

use model::tag_digest::is_server_tag;
use model::{Code, Error, Result};
use text::formula;

use crate::detect::{Detected, names};
use crate::message::excerpt;
use crate::options::Options;
use crate::read::block::Row;
use crate::table::Table;

/// A template of text and cells.
pub struct ChildName {
    parts: Vec<Part>,
    unescapes_formulas: bool,
    /// Whether the names are those of an export.
    keeps_dots: bool,
    pub naming: Naming,
    /// The positions of the tags that the file lacks, other than those of line protocol. They are not compared.
    pub omitted_tags: Vec<usize>,
}

/// What decides the table of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Naming {
    /// The template alone: the user chose it, or the table is a normal one.
    Given,
    /// The tags. A new child is named by the template, with the tags in the table's order.
    Tags,
    /// The tags. A new child is named as line protocol would name it, so that later points find it.
    Points,
}

#[derive(PartialEq, Eq)]
enum Part {
    Text(String),
    Column(usize),
}

impl ChildName {
    /// `--name`, else the column `tbname`, else the table's name and the tags joined by `_`.
    pub fn new(detected: &Detected, table: &Table, args: &Options) -> Result<Self> {
        let input = &detected.input;
        let child_column = names::child_column(input);
        let is_stored =
            table.tags.is_empty() || table.columns.iter().any(|column| column.name == child_column);
        let tbname = detected.values.iter().find(|column| !is_stored && input.name(**column) == child_column);
        let keeps_dots = args.name.is_none() && tbname.is_some() && input.exported.is_some();
        let parts = match (&args.name, tbname) {
            (Some(template), _) => parse(template, &input.names)?,
            (None, Some(column)) => vec![Part::Column(*column)],
            (None, None) => {
                let tags = detected.tags.iter().flat_map(|tag| [Part::Text("_".into()), Part::Column(*tag)]);
                [Part::Text(args.into.table.clone())].into_iter().chain(tags).collect()
            }
        };
        let naming = match table.columns.first() {
            _ if args.name.is_some() || tbname.is_some() || table.tags.is_empty() => Naming::Given,
            Some(time) if time.name == ingest::POINT_TIME => Naming::Points,
            _ => Naming::Tags,
        };
        let omitted = table.tags.iter().enumerate().filter(|(_, tag)| {
            (is_server_tag(&tag.name) || !table.is_hidden(tag)) && detected.lacks(&tag.name)
        });
        let omitted_tags = omitted.map(|(at, _)| at).collect();
        let unescapes_formulas = input.escapes_formulas() && !args.raw_text;
        Ok(Self { parts, unescapes_formulas, keeps_dots, naming, omitted_tags })
    }

    pub fn uses(&self, column: usize) -> bool {
        self.parts.contains(&Part::Column(column))
    }

    /// The input columns that the name is made of.
    pub fn columns(&self) -> impl Iterator<Item = usize> {
        self.parts
            .iter()
            .filter_map(|part| if let Part::Column(column) = part { Some(*column) } else { None })
    }

    /// Writes a text that differs between the rows of different children, even if their template gives the same name.
    pub fn fill_series(&self, row: Row<'_>, series: &mut String) {
        if self.naming == Naming::Given {
            self.fill(row, series);
        } else {
            series.clear();
            series.extend(self.columns().flat_map(|column| [row.cell(column).text, "\0"]));
        }
    }

    /// Writes the name to `name`. Except in an export, dots become `_`, so that it finds the tables of
    /// earlier imports.
    pub fn fill(&self, row: Row<'_>, name: &mut String) {
        name.clear();
        for part in &self.parts {
            name.push_str(match part {
                Part::Text(text) => text,
                Part::Column(column) if self.unescapes_formulas => formula::unescape(row.cell(*column).text),
                Part::Column(column) => row.cell(*column).text,
            });
        }
        if !self.keeps_dots && name.contains('.') {
            *name = name.replace('.', "_");
        }
    }
}

fn parse(template: &str, columns: &[String]) -> Result<Vec<Part>> {
    let wrong =
        |what: &str| Error::with(Code::InvalidParameters, format!("--name {}: {what}", excerpt(template)));
    let (mut parts, mut rest) = (Vec::new(), template);
    while let Some((text, after)) = rest.split_once('{') {
        let (name, next) = after.split_once('}').ok_or_else(|| wrong("a { without }"))?;
        let column = names::position(columns.iter(), name);
        let column = column.ok_or_else(|| wrong(&format!("the file has no column {}", excerpt(name))))?;
        parts.extend([Part::Text(text.to_owned()), Part::Column(column)]);
        rest = next;
    }
    parts.push(Part::Text(rest.to_owned()));
    Ok(parts)
}
