//! The CREATE ALERT statement that a form equals. It is text, because an alert stores its condition as text.

use gateway_http::Params;
use model::rules::Severity;
use model::{Code, DurationLiteral, Error, Place, Result, SqlDialect, Zone};
use query::ast::{RuleStatement, Statement};
use query::parser::{ParseOptions, parse_with};

use crate::pages::query::qualified;

/// Stands for a field that is still empty.
const GAP: &str = "…";

/// What raises the alarms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Condition,
    NoData,
    Query,
}

impl Kind {
    fn of(form: &Params) -> Self {
        match form.get("kind") {
            Some("silence") => Self::NoData,
            Some("query") => Self::Query,
            _ => Self::Condition,
        }
    }

    /// The fields that it needs, besides the name and the database.
    pub const fn required(self) -> &'static [&'static str] {
        match self {
            Self::Condition => &["table", "condition"],
            Self::NoData => &["table"],
            Self::Query => &["every", "query"],
        }
    }
}

#[derive(Debug)]
pub(super) struct Draft {
    pub name: String,
    pub kind: Kind,
    pub sql: String,
    pub dialect: SqlDialect,
    pub zone: Option<Zone>,
    /// Where the user's condition, tag filter or query begins in `sql`, and its number of lines.
    typed: (Place, usize),
    severity: Severity,
    notify: Option<String>,
    has_hours: bool,
    has_clear: bool,
}

impl Draft {
    /// Names are quoted. A field that is still empty leaves a gap, so that the form can show the statement as it grows.
    pub fn of(form: &Params) -> Result<Self> {
        let dialect = form.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default();
        let severity =
            form.parse("severity", "CRITICAL, MAJOR, MINOR, WARNING or INDETERMINATE", Severity::named)?;
        let zone = form
            .parse("zone", "a time zone such as Europe/Madrid or +01:00", |text| Zone::parse(text.trim()))?;
        let (severity, notify) = (severity.unwrap_or(Severity::Major), form.get("notify"));
        let quoted =
            |name: Option<&str>| name.map_or_else(|| GAP.to_owned(), |name| qualified(&[name], dialect));
        let (name, kind) = (form.get("name").map(str::trim), Kind::of(form));
        let text = |field| form.get(field).map(str::trim_end).filter(|text| !text.is_empty());
        let period = |field| form.get(field).and_then(duration);

        let lasting = period("duration").map(|duration| format!("\nFOR {duration}")).unwrap_or_default();
        let notified = notify.map(|_| format!("\nNOTIFY {}", quoted(notify))).unwrap_or_default();
        let options = format!("\nSEVERITY {}{notified}", severity.name());
        let table = format!("ON {}.{}", quoted(form.get("database")), quoted(form.get("table")));
        let hours = hours(form, zone).filter(|_| kind == Kind::NoData);
        let clear = match kind {
            Kind::Condition => text("clear"),
            Kind::NoData => None,
            Kind::Query => text("query_clear"),
        };
        let clearing = clear.map(|clear| format!("\nCLEAR WHEN {clear}")).unwrap_or_default();
        let (before, typed, after) = match kind {
            Kind::Condition => (
                format!("{table}\nWHEN "),
                text("condition").unwrap_or(GAP),
                format!("{lasting}{clearing}{options}"),
            ),
            Kind::NoData => {
                let filter = text("tag_filter");
                let keyword = if filter.is_some() { "\nWHERE " } else { "" };
                let events = if form.flag("activity")? { "\nWITH ACTIVITY EVENTS" } else { "" };
                let after = format!("{}{options}{events}", hours.as_deref().unwrap_or_default());
                let column = text("column")
                    .map(|name| format!(" IN {}", quoted(Some(name.trim()))))
                    .unwrap_or_default();
                (
                    format!("{table}\nWHEN NO DATA{column}{lasting}{keyword}"),
                    filter.unwrap_or_default(),
                    after,
                )
            }
            Kind::Query => {
                let every = period("every").unwrap_or_else(|| GAP.to_owned());
                let key = key(form.get("key").unwrap_or_default(), dialect);
                let when = text("query_when").map(|when| format!("\nWHEN {when}")).unwrap_or_default();
                (
                    format!("EVERY {every}{key}{when}{lasting}{clearing}{options}\nAS "),
                    text("query").unwrap_or(GAP),
                    String::new(),
                )
            }
        };
        let replace = if form.flag("replace")? { "OR REPLACE " } else { "" };
        let before = format!("CREATE {replace}ALERT {} {before}", quoted(name));
        let sql = format!("{before}{typed}{after}");
        Ok(Self {
            name: name.unwrap_or_default().to_owned(),
            kind,
            typed: (Place::of(&sql, before.len()), typed.lines().count()),
            sql,
            dialect,
            zone,
            severity,
            notify: notify.map(str::to_owned),
            has_hours: hours.is_some(),
            has_clear: clear.is_some(),
        })
    }

    /// The parsed statement. The user's SQL must leave the clauses after it as the form has them.
    pub fn statement(&self) -> Result<Statement> {
        let statement =
            parse_with(&self.sql, &ParseOptions { dialect: self.dialect, ..ParseOptions::default() })?;
        let is_faithful = matches!(&statement, Statement::Rules(RuleStatement::CreateAlert(alert))
            if alert.severity == Some(self.severity) && alert.notify == self.notify && alert.hours.is_some() == self.has_hours
                && alert.clear_condition.is_some() == self.has_clear);
        is_faithful.then_some(statement).ok_or_else(|| {
            Error::with(Code::InvalidParameters, "the condition contains other parts of CREATE ALERT")
                .hint("write only the condition, such as temperature > 30")
        })
    }

    /// Moves an error's place from the statement to the user's SQL, or removes it.
    pub fn locate(&self, error: Error) -> Error {
        let (start, lines) = self.typed;
        let place = error.place().and_then(|at| {
            let below = at.line.checked_sub(start.line).filter(|below| (*below as usize) < lines)?;
            let column = if below == 0 { at.column.checked_sub(start.column)? + 1 } else { at.column };
            Some(Place { line: below + 1, column })
        });
        error.with_place(place)
    }
}

/// The line with BETWEEN, unless both times are empty. The parser refuses what is not a time.
fn hours(form: &Params, zone: Option<Zone>) -> Option<String> {
    let [start, end] = ["start", "end"].map(|field| form.get(field).unwrap_or_default().trim());
    let zone =
        zone.map(|zone| format!(" TIME ZONE {}", literal(&query::zone_text(zone)))).unwrap_or_default();
    (!start.is_empty() || !end.is_empty())
        .then(|| format!("\nBETWEEN {} AND {}{zone}", literal(start), literal(end)))
}

/// The line with KEY, or nothing. A comma in parentheses belongs to a name such as `concat(a, b)`.
fn key(typed: &str, dialect: SqlDialect) -> String {
    let mut depth = 0_usize;
    let names = typed.split(|c: char| {
        depth = (depth + usize::from(c == '(')).saturating_sub(usize::from(c == ')'));
        c == ',' && depth == 0
    });
    let names = names.map(str::trim).filter(|name| !name.is_empty());
    let names = Vec::from_iter(names.map(|name| qualified(&[name], dialect)));
    if names.is_empty() { String::new() } else { format!("\nKEY ({})", names.join(", ")) }
}

/// A string that is one token in both SQL modes. No valid value has a quote or a backslash.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace(['\'', '\\'], "?"))
}

/// The text as one token, or `None` for no duration. The parser refuses what is not a duration.
fn duration(typed: &str) -> Option<String> {
    let text: String = typed.split_whitespace().collect();
    match DurationLiteral::parse(&text) {
        Some(duration) => (duration.count != 0).then_some(text),
        None if matches!(text.as_str(), "" | "0") => None,
        None => Some(literal(&text)),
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
    fn no_data_takes_a_tag_filter_and_hours() {
        let silence = |filter, start| {
            [
                ("kind", "silence"),
                ("duration", "30m"),
                ("tag_filter", filter),
                ("start", start),
                ("end", "24:00"),
            ]
        };
        let filtered = draft(&silence("site = 'a' -- why", "08:00"));
        assert!(filtered.sql.contains("FOR 30m\nWHERE site = 'a' -- why\nBETWEEN '08:00' AND '24:00'\n"));
        assert!(filtered.statement().is_ok());
        assert_eq!(refusal(&silence("a ) 1", "08:00")).place(), Some(Place { line: 1, column: 3 }));
        for start in ["", "08:00' AND '09:00' -- "] {
            assert_eq!(refusal(&silence("", start)).code(), Code::Syntax);
        }
    }

    #[test]
    fn a_query_comes_last_and_its_key_stays_names() {
        let fields =
            [("kind", "query"), ("every", "1m"), ("key", "site, f(a, b), x) AS"), ("query", "SELECT 1")];
        let draft = draft(&fields);
        assert_eq!(
            draft.sql,
            "CREATE ALERT hot EVERY 1m\nKEY (site, `f(a, b)`, `x) AS`)\nSEVERITY MAJOR\nAS SELECT 1"
        );
        assert!(draft.statement().is_ok());
    }

    #[test]
    fn each_kind_takes_only_its_own_clear_condition_or_column() {
        for (kind, clauses) in [
            ("condition", "WHEN v > 1\nFOR 5m\nCLEAR WHEN v < 0 -- why\nSEVERITY"),
            ("silence", "WHEN NO DATA IN `a.B`\nFOR 5m\nSEVERITY"),
            ("query", "EVERY 1m\nWHEN n > 1\nFOR 5m\nCLEAR WHEN n < 0\nSEVERITY"),
        ] {
            let draft = draft(&[
                ("kind", kind),
                ("duration", "5m"),
                ("clear", "v < 0 -- why"),
                ("column", " a.B"),
                ("every", "1m"),
                ("query", "SELECT 1"),
                ("query_when", "n > 1"),
                ("query_clear", "n < 0"),
            ]);
            assert!(draft.sql.contains(clauses) && draft.statement().is_ok(), "{}", draft.sql);
        }
        for field in [("condition", "v > 1 CLEAR WHEN v < 0"), ("clear", "v < 0 NOTIFY other")] {
            assert_eq!(refusal(&[field]).code(), Code::InvalidParameters);
        }
    }

    #[test]
    fn errors_point_into_the_condition() {
        assert_eq!(refusal(&[("condition", "v ) 1")]).place(), Some(Place { line: 1, column: 3 }));
        assert_eq!(refusal(&[("condition", "v > 1\r\nOR ?")]).place(), Some(Place { line: 2, column: 4 }));
        assert_eq!(refusal(&[("duration", "soon")]).place(), None);
    }
}
