//! The form that creates a topic.

use axum::response::Response;
use engine::Outcome;
use gateway_http::Params;
use maud::{Html, html};
use model::{Code, Error, Place, Result, SqlDialect, quote_name};
use query::ast::{Statement, TopicSource};
use query::parser::{ParseOptions, parse_with};

use super::links;
use crate::internal;
use crate::rows::Rows;
use crate::ui::{Section, database_options, empty};
use crate::web::{Form, Operator, Reply, navigate};

pub(super) async fn page(operator: Operator) -> Response {
    let content = operator.show("SHOW USER DATABASES").await.map(|Rows { rows, .. }| {
        let is_readable = |name: &&str| operator.engine.readable_database(&operator.session, name).is_ok();
        let databases =
            Vec::from_iter(rows.iter().map(|row| row.text("name")).filter(is_readable).map(str::to_owned));
        html! {
            (links::breadcrumb(None))
            h1 { "Create topic" }
            @if databases.is_empty() {
                div.card { (empty("No database to read", html! {
                    "A topic needs READ on its database. Ask for that privilege, or create a database on the "
                    a href=(Section::Query.path()) { "Query page" } "."
                })) }
            } @else {
                (form(&databases))
            }
        }
    });
    operator.page(Section::Topics, "Create topic", content)
}

fn form(databases: &[String]) -> Html {
    let has_own = databases.iter().any(|name| !internal::is_database(name));
    html! {
        form.card.stack.topic-form #create method="post" action=(links::CREATE) {
            label { "Name" input name="name" required autofocus autocomplete="off" spellcheck="false"; }
            div.topic-fields {
                label {
                    "Source"
                    select name="source" data-choice {
                        option value="query" { "Query" }
                        option value="stable" { "Super table" }
                        option value="database" { "Whole database" }
                    }
                }
                label {
                    "Database"
                    select name="database" {
                        @if !has_own { option value="" { "Choose…" } }
                        (database_options(databases, None))
                    }
                }
                label data-when="stable" hidden { "Super table" input name="stable" required spellcheck="false"; }
                label data-when="stable database" hidden {
                    "Delivers"
                    select name="meta" {
                        option value="without" { "Rows" }
                        option value="with" { "Rows and metadata events" }
                        option value="only" { "Only metadata events" }
                    }
                }
                label data-when="query" {
                    "SQL mode"
                    select name="dialect" {
                        option value="tdengine" { "TDengine" }
                        option value="standard" { "Standard" }
                    }
                }
            }
            label data-when="query" {
                "SELECT statement"
                textarea name="query" rows="5" required spellcheck="false"
                    placeholder="SELECT ts, tbname, voltage FROM meters WHERE voltage < 218" {}
                small { "One table or super table, with scalar expressions and WHERE. No aggregates or joins." }
            }
            label data-when="stable" hidden {
                "Tag filter (optional)"
                textarea name="filter" rows="2" spellcheck="false" placeholder="location = 'Hamburg'" {}
                small { "A condition on tags and tbname, without the word WHERE." }
            }
            div data-output {}
            div.actions {
                button.primary { "Create topic" }
                a.button href=(Section::Topics.path()) { "Cancel" }
            }
        }
    }
}

pub(super) async fn submit(operator: Operator, form: Form) -> Reply {
    let draft = Draft::of(&form)?;
    let cx = operator.engine.context(form.get("database").map(str::to_owned), operator.zone);
    let cx = cx.with_dialect(draft.dialect);
    let outcome = operator.engine.execute(&operator.session, &cx, &draft.sql).await;
    let notice = match outcome.map_err(|error| draft.locate(error))? {
        Outcome::Noted(note) => note,
        _ => format!("Created the topic {}.", draft.name),
    };
    Ok(navigate(Some(&links::topic(&draft.name)), &notice))
}

/// A CREATE TOPIC statement. It is text because a topic stores its statement, and compiles expressions from it.
#[derive(Debug)]
struct Draft {
    name: String,
    sql: String,
    dialect: SqlDialect,
    /// Where the user's query or filter begins in `sql`.
    typed_at: Place,
}

impl Draft {
    /// Names are quoted, and the parsed statement must have exactly the form's names and kind of source.
    fn of(form: &Params) -> Result<Self> {
        let name = form.required("name")?;
        if name.trim().is_empty() || name.contains(char::is_control) {
            return Err(Error::with(Code::InvalidParameters, "the name is blank or has a control character")
                .hint("give a name of visible characters"));
        }
        let meta = form.parse("meta", "without, with or only", |meta| match meta {
            "without" => Some(""),
            "with" => Some(" WITH META"),
            "only" => Some(" ONLY META"),
            _ => None,
        })?;
        let kind = form.required("source")?;
        let (source, typed) = source(form, kind)?;
        let head = format!("CREATE TOPIC {}{} AS {source}", quote_name(name), meta.unwrap_or_default());
        let draft = Self {
            name: name.to_owned(),
            sql: format!("{head}{typed}"),
            dialect: form.get("dialect").map(SqlDialect::parse).transpose()?.unwrap_or_default(),
            typed_at: Place::of(&head, head.len()),
        };
        let options = ParseOptions { dialect: draft.dialect, ..ParseOptions::default() };
        let is_faithful = match parse_with(&draft.sql, &options).map_err(|error| draft.locate(error))? {
            Statement::CreateTopic(topic) if topic.name == name => match &topic.source {
                TopicSource::Query(_) => kind == "query",
                TopicSource::Stable { name, .. } => {
                    kind == "stable" && form.get("stable") == Some(&name.name)
                }
                TopicSource::Database(name) => kind == "database" && form.get("database") == Some(name),
            },
            _ => false,
        };
        is_faithful.then_some(draft).ok_or_else(|| {
            Error::with(Code::InvalidParameters, "the text is not valid for the chosen kind of source")
                .hint("write a SELECT statement, or choose another source")
        })
    }

    /// Moves an error's place from the statement to the user's text.
    fn locate(&self, error: Error) -> Error {
        let start = self.typed_at;
        let place = error.place().filter(|at| (at.line, at.column) >= (start.line, start.column));
        error.with_place(place.map(|at| Place {
            line: at.line - start.line + 1,
            column: if at.line == start.line { at.column - start.column + 1 } else { at.column },
        }))
    }
}

/// What follows AS: the generated part, and the SQL that the user typed.
fn source<'a>(form: &'a Params, kind: &str) -> Result<(String, &'a str)> {
    let database = || form.required("database").map(quote_name);
    match kind {
        "query" => Ok((String::new(), form.required("query")?)),
        "database" => Ok((format!("DATABASE {}", database()?), "")),
        "stable" => {
            let stable = format!("STABLE {}.{}", database()?, quote_name(form.required("stable")?));
            let filter = form.get("filter").filter(|filter| !filter.trim().is_empty());
            Ok(filter.map_or((stable.clone(), ""), |filter| (format!("{stable} WHERE "), filter)))
        }
        _ => Err(Error::with(Code::InvalidParameters, format_args!("source={kind}"))
            .hint("write query, stable or database")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(fields: &[(&str, &str)]) -> Result<Draft> {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        Draft::of(&Params::of_form(body.as_bytes())?)
    }

    #[test]
    fn names_stay_names() {
        let name = "a` AS DATABASE `b\\";
        let draft = draft(&[("name", name), ("source", "database"), ("database", "x y"), ("meta", "only")]);
        assert_eq!(draft.unwrap().sql, "CREATE TOPIC `a`` AS DATABASE ``b\\` ONLY META AS DATABASE `x y`");
    }

    #[test]
    fn errors_point_into_the_typed_text() {
        let error = |query| draft(&[("name", "电力"), ("source", "query"), ("query", query)]).unwrap_err();
        assert_eq!(error("SELECT ) FROM t").place(), Some(Place { line: 1, column: 8 }));
        assert_eq!(error("SELECT v\r\nFROM )").place(), Some(Place { line: 2, column: 6 }));
        assert_eq!(error("DATABASE power").code(), Code::InvalidParameters);
    }
}
