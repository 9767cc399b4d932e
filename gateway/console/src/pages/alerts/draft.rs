//! The CREATE ALERT statement that a form equals. It is text, because an alert stores its condition as text.

use gateway_http::Params;
use model::rules::Severity;
use model::{Code, DurationLiteral, Error, Place, Result, SqlDialect};
use query::ast::{RuleStatement, Statement};
use query::parser::{ParseOptions, parse_with};

use crate::pages::query::qualified;

/// The condition begins in the second line, after this.
const WHEN: &str = "WHEN ";

#[derive(Debug)]
pub(super) struct Draft {
    pub name: String,
    pub sql: String,
    pub dialect: SqlDialect,
    /// The lines of the user's condition in `sql`.
    condition_lines: usize,
    severity: Severity,
    notify: Option<String>,
}

impl Draft {
    /// Names are quoted. A field that is still empty leaves a gap, so that the form can show the statement as it grows.
    pub fn of(form: &Params) -> Result<Self> {
        let dialect = form.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default();
        let severity =
            form.parse("severity", "CRITICAL, MAJOR, MINOR, WARNING or INDETERMINATE", Severity::named)?;
        let (severity, notify) = (severity.unwrap_or(Severity::Major), form.get("notify"));
        let quoted =
            |name: Option<&str>| name.map_or_else(|| "…".to_owned(), |name| qualified(&[name], dialect));
        let name = form.get("name").map(str::trim);
        let is_silence = form.get("kind") == Some("silence");
        let condition =
            if is_silence { "NO DATA" } else { form.get("condition").unwrap_or("…").trim_end() };
        let mut lines = vec![
            format!(
                "CREATE {}ALERT {} ON {}.{}",
                if form.flag("replace")? { "OR REPLACE " } else { "" },
                quoted(name),
                quoted(form.get("database")),
                quoted(form.get("table")),
            ),
            format!("{WHEN}{condition}"),
        ];
        lines.extend(
            duration(form.get("duration").unwrap_or_default()).map(|duration| format!("FOR {duration}")),
        );
        lines.push(format!("SEVERITY {}", severity.name()));
        lines.extend(notify.map(|_| format!("NOTIFY {}", quoted(notify))));
        if is_silence && form.flag("activity")? {
            lines.push("WITH ACTIVITY EVENTS".to_owned());
        }
        Ok(Self {
            name: name.unwrap_or_default().to_owned(),
            sql: lines.join("\n"),
            dialect,
            condition_lines: if is_silence { 0 } else { condition.lines().count() },
            severity,
            notify: notify.map(str::to_owned),
        })
    }

    /// The parsed statement. The condition must leave the clauses after it as the form has them.
    pub fn statement(&self) -> Result<Statement> {
        let statement =
            parse_with(&self.sql, &ParseOptions { dialect: self.dialect, ..ParseOptions::default() })?;
        let is_faithful = matches!(&statement, Statement::Rules(RuleStatement::CreateAlert(alert))
            if alert.severity == Some(self.severity) && alert.notify == self.notify);
        is_faithful.then_some(statement).ok_or_else(|| {
            Error::with(Code::InvalidParameters, "the condition runs into the other clauses")
                .hint("write only what follows WHEN, such as temperature > 30")
        })
    }

    /// Moves an error's place from the statement to the user's condition, or removes it.
    pub fn locate(&self, error: Error) -> Error {
        let place = error.place().and_then(|at| {
            let line = at
                .line
                .checked_sub(1)
                .filter(|line| (1..=self.condition_lines).contains(&(*line as usize)))?;
            let column =
                if line == 1 { at.column.checked_sub(u32::try_from(WHEN.len()).ok()?)? } else { at.column };
            Some(Place { line, column: column.max(1) })
        });
        error.with_place(place)
    }
}

/// The text as one token, or `None` for no duration. The parser refuses what is not a duration.
fn duration(typed: &str) -> Option<String> {
    let text: String = typed.split_whitespace().collect();
    match DurationLiteral::parse(&text) {
        Some(duration) => (duration.count != 0).then_some(text),
        None if matches!(text.as_str(), "" | "0") => None,
        None => Some(format!("'{}'", text.replace(['\'', '\\'], "?"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `fields` take precedence over those of a valid form.
    fn draft(fields: &[(&str, &str)]) -> Draft {
        let valid = [("name", "hot"), ("database", "d"), ("table", "s"), ("condition", "v > 1")];
        let body =
            form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).extend_pairs(valid).finish();
        Draft::of(&Params::of_form(body.as_bytes()).unwrap()).unwrap()
    }

    fn refusal(fields: &[(&str, &str)]) -> Error {
        let draft = draft(fields);
        draft.locate(draft.statement().unwrap_err())
    }

    #[test]
    fn names_stay_names() {
        let fields = [
            ("name", "a` ON x"),
            ("table", "T.1"),
            ("notify", "select"),
            ("duration", "5 m"),
            ("kind", "silence"),
            ("activity", "true"),
        ];
        let draft = draft(&fields);
        assert_eq!(
            draft.sql,
            "CREATE ALERT `a`` ON x` ON d.`T.1`\nWHEN NO DATA\nFOR 5m\nSEVERITY MAJOR\nNOTIFY `select`\nWITH ACTIVITY EVENTS"
        );
        assert!(draft.statement().is_ok());
    }

    #[test]
    fn a_field_cannot_change_another_clause() {
        assert!(draft(&[("condition", "v > 1 -- why"), ("duration", "0")]).statement().is_ok());
        assert_eq!(refusal(&[("condition", "v > 1 NOTIFY other")]).code(), Code::InvalidParameters);
        assert_eq!(refusal(&[("condition", "v > 1; DROP DATABASE d")]).code(), Code::Syntax);
        assert!(refusal(&[("duration", "1s' NOTIFY 'other")]).help().contains("30s, 5m"));
    }

    #[test]
    fn errors_point_into_the_condition() {
        assert_eq!(refusal(&[("condition", "v ) 1")]).place(), Some(Place { line: 1, column: 3 }));
        assert_eq!(refusal(&[("condition", "v > 1\r\nOR ?")]).place(), Some(Place { line: 2, column: 4 }));
        assert_eq!(refusal(&[("duration", "soon")]).place(), None);
    }
}
