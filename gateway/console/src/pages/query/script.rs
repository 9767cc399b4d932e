//! What is known about a script before it runs.

use std::ops::Range;

use model::{Code, Error, Place, Result, SqlDialect, Value, Zone};
use query::ast::{Expr, Statement};
use query::parser::{
    ParseOptions, QueryTemplate, SQL_BYTES_MAX_LIMIT, is_insert, parse_with, split_statements_in,
};

use super::consequence;

const SCRIPT_BYTES_MAX: usize = 4 << 20;
const STATEMENTS_MAX: usize = 1_000;

/// The text that the user runs, divided into statements.
pub(super) struct Script {
    pub text: String,
    /// Where the text starts in the editor.
    pub start: Place,
    /// They end with the first one that does not parse.
    pub steps: Vec<Step>,
    /// The number of all statements.
    pub count: usize,
    /// What the steps destroy.
    pub consequences: Vec<String>,
    /// The steps that delete rows.
    pub deletes: Vec<Delete>,
    /// Whether the history must not keep the text.
    pub is_secret: bool,
}

/// A DELETE, with the settings that the statements before it leave.
pub(super) struct Delete {
    /// Its index in the consequences.
    pub consequence: usize,
    /// Its bytes in the script.
    pub range: Range<usize>,
    pub database: Option<String>,
    pub dialect: SqlDialect,
    /// The last SET TIMEZONE, whose own `None` is the server's zone.
    pub zone: Option<Option<Zone>>,
}

/// One statement.
pub(super) struct Step {
    /// Its bytes in the script.
    pub range: Range<usize>,
    pub effect: Effect,
}

pub(super) enum Effect {
    /// It changes nothing on the server, so it can be cancelled and repeated.
    Reads,
    Writes,
    /// It does not parse, and is never executed.
    Invalid(Error),
}

impl Script {
    /// Blocks while it parses. `dialect` and `database` apply until the script changes them.
    pub fn parse(
        text: String,
        start: Place,
        mut dialect: SqlDialect,
        mut database: Option<String>,
    ) -> Result<Self> {
        let ranges = split(&text, dialect)?;
        let (mut steps, mut consequences) = (Vec::new(), Vec::new());
        let (mut deletes, mut zone) = (Vec::new(), None);
        for range in &ranges {
            let sql = text.get(range.clone()).unwrap_or_default();
            // The engine applies the configured limit.
            let options = ParseOptions { sql_bytes_max: SQL_BYTES_MAX_LIMIT, dialect };
            let effect = match (!is_insert(sql)).then(|| parse_step(sql, &options)) {
                None => Effect::Writes,
                Some(Err(error)) => Effect::Invalid(error),
                Some(Ok(Statement::Use(name))) => {
                    database = Some(name);
                    Effect::Reads
                }
                Some(Ok(Statement::SetDialect(next))) => {
                    dialect = next;
                    Effect::Reads
                }
                Some(Ok(
                    Statement::Query(_)
                    | Statement::Explain { .. }
                    | Statement::Show(_)
                    | Statement::Describe(_),
                )) => Effect::Reads,
                Some(Ok(Statement::SetZone(next))) => {
                    zone = Some(next);
                    Effect::Writes
                }
                Some(Ok(statement)) => {
                    if matches!(statement, Statement::Delete { .. }) {
                        let (consequence, range) = (consequences.len(), range.clone());
                        deletes.push(Delete {
                            consequence,
                            range,
                            database: database.clone(),
                            dialect,
                            zone,
                        });
                    }
                    consequences.extend(consequence::of(&statement, database.as_deref()));
                    Effect::Writes
                }
            };
            let is_last = matches!(effect, Effect::Invalid(_));
            steps.push(Step { range: range.clone(), effect });
            if is_last {
                break;
            }
        }
        let is_secret = is_secret(&text, &steps);
        Ok(Self { text, start, steps, count: ranges.len(), consequences, deletes, is_secret })
    }

    pub fn sql(&self, step: &Step) -> &str {
        self.text.get(step.range.clone()).unwrap_or_default()
    }

    /// The byte of the script at which an error of `step` stands. An error without a place stands at the start.
    pub fn offset_of(&self, step: &Step, place: Option<Place>) -> usize {
        let (sql, wanted) = (self.sql(step), place.map_or((1, 1), |place| (place.line, place.column)));
        let (mut line, mut column) = (1, 1);
        for (offset, c) in sql.char_indices() {
            if (line, column) >= wanted {
                return step.range.start + offset;
            }
            let ends_line = c == '\n' || (c == '\r' && sql.as_bytes().get(offset + 1) != Some(&b'\n'));
            (line, column) = if ends_line { (line + 1, 1) } else { (line, column + 1) };
        }
        step.range.end
    }

    /// Where a byte of the script stands in the editor.
    pub fn place_of(&self, offset: usize) -> Place {
        Place::of(&self.text, offset).in_whole(self.start)
    }
}

/// A DELETE of standard mode may have a condition that only a standard query can hold. Its tree gets a stand-in for that.
fn parse_step(sql: &str, options: &ParseOptions) -> Result<Statement> {
    parse_with(sql, options).or_else(|error| {
        if options.dialect != SqlDialect::Standard {
            return Err(error);
        }
        let Ok(Some(selection)) = QueryTemplate::of_delete(sql, options.sql_bytes_max) else {
            return Err(error);
        };
        let table = selection.unbound().tables().into_iter().next().cloned().ok_or(error)?;
        Ok(Statement::Delete { table, filter: Some(Expr::Literal(Value::Bool(true))) })
    })
}

fn split(text: &str, dialect: SqlDialect) -> Result<Vec<Range<usize>>> {
    let too_large = |limit: String| {
        Error::with(Code::RequestTooLarge, format!("a script has at most {limit}"))
            .hint("nothing was executed: select a part, or run the script with tidemark sql")
    };
    if text.len() > SCRIPT_BYTES_MAX {
        return Err(too_large(format!("{SCRIPT_BYTES_MAX} bytes")));
    }
    let statements = split_statements_in(text, dialect);
    if statements.len() > STATEMENTS_MAX {
        return Err(too_large(format!("{STATEMENTS_MAX} statements")));
    }
    if statements.is_empty() {
        return Err(Error::with(Code::IncompleteSql, "there is no statement to run")
            .hint("write one, such as SHOW DATABASES, or clear the selection"));
    }
    // Each statement is a slice of the text.
    let range = |sql: &str| {
        let first = sql.as_ptr().addr() - text.as_ptr().addr();
        first..first + sql.len()
    };
    Ok(statements.into_iter().map(range).collect())
}

/// Only statements that are known to read are exempt from the search. Comments between statements are searched too.
fn is_secret(text: &str, steps: &[Step]) -> bool {
    let (mut pieces, mut next) = (Vec::new(), 0);
    for step in steps {
        pieces.push(next..step.range.start);
        next = match step.effect {
            Effect::Reads => step.range.end,
            Effect::Writes | Effect::Invalid(_) => step.range.start,
        };
    }
    pieces.push(next..text.len());
    let pieces = pieces.into_iter().filter_map(|range| text.get(range));
    engine::calls_secret_function(text) || model::secret_text::holds_credentials(text, pieces)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn parse(text: &str) -> Script {
        Script::parse(text.to_owned(), Place { line: 3, column: 5 }, SqlDialect::Tdengine, None).unwrap()
    }

    #[test]
    fn only_destructive_statements_ask() {
        for sql in [
            "/* select */ dRoP database d",
            "DROP TABLE a, b",
            "DELETE FROM t WHERE ts < now",
            "TRIM DATABASE d",
            "ALTER STABLE s DROP TAG t",
            "ALTER DATABASE d BUFFER 64 KEEP 30",
            "ALTER STABLE s KEEP 30",
            "CREATE OR REPLACE VIEW v AS SELECT 1",
            "CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT COUNT(*) AS n FROM t INTERVAL(1h)",
            "DROP CONSUMER GROUP g ON t",
            "DROP STREAM s",
            "DROP INTEGRATION i",
            "DROP SOURCE s",
            "DROP DNODE 2 UNSAFE",
            r"SET sql_dialect = 'standard'; SELECT '\'; DROP USER ann; --'",
        ] {
            assert_eq!(parse(sql).consequences.len(), 1, "{sql}");
        }
        for sql in [
            "SELECT 'a; DROP TABLE t'",
            "SELECT 1 -- ; DROP TABLE t",
            "ALTER TABLE t TTL 1",
            "oops; DROP TABLE t",
        ] {
            assert_eq!(parse(sql).consequences, [""; 0], "{sql}");
        }
        assert_eq!(parse("USE d; DELETE FROM t").consequences, ["Delete all rows of d.t."]);
    }

    #[test]
    fn a_delete_has_the_settings_of_the_statements_before_it() {
        let script = parse(
            "DROP TABLE a; USE d; SET TIMEZONE 'UTC'; SET sql_dialect = 'standard'; \
             DELETE FROM t WHERE ts < now() - INTERVAL '1 day'",
        );
        let [delete] = script.deletes.as_slice() else { panic!("{:?}", script.consequences) };
        assert_eq!(script.consequences[delete.consequence], "Delete the matching rows of d.t.");
        assert_eq!((delete.database.as_deref(), delete.dialect), (Some("d"), SqlDialect::Standard));
        assert_matches!(delete.zone, Some(Some(_)));
    }

    #[test]
    fn secrets_are_found_in_comments_and_mistyped_statements() {
        for sql in [
            "CREATE USER ann PASS 'x'",
            "SELECT aes_encrypt(v, 'key') FROM t",
            "SELECT 1;\n-- ALTER MQTT DEVICE d TOKEN 'x'",
            "SELECT 1\nALTER INTEGRATION i SET ('credentials.password' = 'x')",
            "oops; CREATE MQTT DEVICE d TOKEN 'x' INTO db.s",
        ] {
            assert!(parse(sql).is_secret, "{sql}");
        }
        assert!(!parse("SET sql_dialect = 'standard'; SELECT type, token FROM device").is_secret);
    }

    #[test]
    fn a_place_in_a_statement_becomes_one_in_the_editor() {
        let script = parse("SELECT '😀'; SELECT\r\n '中', x\r, y");
        let place = |line, column| {
            let place = script.place_of(script.offset_of(&script.steps[1], Some(Place { line, column })));
            (place.line, place.column)
        };
        assert_eq!([place(1, 1), place(2, 7), place(3, 3), place(9, 9)], [(3, 17), (4, 7), (5, 3), (5, 4)]);
    }
}
