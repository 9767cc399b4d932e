//! Matches the results of a new stream with the columns of an existing target by name.
//!
//! The match is stored as `INTO t (..)` in the stream's text. A text without that list is matched by position, so the
//! streams of earlier releases keep their columns.

use std::collections::BTreeSet;

use model::invariant::Invariant as _;
use model::{Result, TableSchema, quote_name};
use sql::ast::CreateStream;
use sql::lexer::Lexer;
use sql::parser::parse_create_stream;

use super::StreamPlan;
use super::outputs::{KeyPart, Output};

impl StreamPlan {
    /// Names the columns in this plan and in its statement `create`, if `target` has the names of all results apart from
    /// the timestamp, and their positions do not match already.
    ///
    /// # Errors
    /// If the statement becomes too long.
    pub fn match_by_name(&mut self, create: &mut CreateStream, target: &TableSchema) -> Result<()> {
        if !self.column_names.is_empty() || self.matches_without_list(target) {
            return Ok(());
        }
        let (Some(names), Some(listed)) =
            (self.names_in(target, &self.outputs.list), self.names_in(target, &self.outputs.listed))
        else {
            return Ok(());
        };
        let end = target_end(create).invariant("the text of a stream has its target")?;
        let list = Vec::from_iter(listed.iter().map(|name| quote_name(name))).join(", ");
        create.sql.insert_str(end, &format!(" ({list})"));
        create.columns = parse_create_stream(&create.sql)?.columns;
        self.column_names = names;
        Ok(())
    }

    fn matches_without_list(&self, target: &TableSchema) -> bool {
        self.column_sources(target, false).is_ok_and(|sources| {
            let mut values = target.columns.iter().zip(sources).skip(1);
            values.all(|(def, output)| output.is_some_and(|output| output.name == def.name))
        })
    }

    /// The column of `target` for each of `outputs`, if each has its own.
    fn names_in(&self, target: &TableSchema, outputs: &[Output]) -> Option<Vec<String>> {
        let (time, values) = target.columns.split_first()?;
        let time_name = &self.outputs.list.first()?.name;
        let name = |output: &Output| {
            if output.key == Some(KeyPart::Time) && output.name == *time_name {
                return Some(time.name.clone());
            }
            values.iter().any(|def| def.name == output.name).then(|| output.name.clone())
        };
        let names: Vec<String> = outputs.iter().map(name).collect::<Option<_>>()?;
        let are_distinct = BTreeSet::from_iter(&names).len() == names.len();
        are_distinct.then_some(names)
    }
}

/// The first byte after the target's name in the text of `create`.
fn target_end(create: &CreateStream) -> Option<usize> {
    let tokens = Lexer::new(&create.sql).tokens();
    let into = tokens.iter().position(|token| {
        create.sql.get(token.start..token.end).is_some_and(|word| word.eq_ignore_ascii_case("INTO"))
    })?;
    let name_tokens = if create.target.database.is_some() { 3 } else { 1 };
    tokens.get(into + name_tokens).map(|token| token.end)
}
