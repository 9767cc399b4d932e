//! Writes a panel's query from a table and a column that the user chooses.

use std::sync::Arc;

use axum::Extension;
use engine::{TableSearch, TableSet};
use maud::{Html, html};
use model::series::is_generated_name;
use model::{Result, SqlDialect};
use query::ast::ObjectName;

use super::definition::Kind;
use super::slots::Slots;
use super::tables::{Column, GROUP_TAG, TBNAME, Table, Type};
use crate::internal;
use crate::pages::query::qualified;
use crate::web::{Operator, Reply, fragment};

/// Of each database. Any other table can be named in SQL.
const TABLES_MAX: usize = 200;
const DATABASES_MAX: usize = 50;
const CONSUMPTION: &str = "CONSUMPTION";
const FUNCTIONS: [(&str, &str); 7] = [
    ("AVG", "Average"),
    ("MIN", "Minimum"),
    ("MAX", "Maximum"),
    ("SUM", "Sum"),
    (CONSUMPTION, "Consumption of a meter"),
    ("LAST", "Last value"),
    ("COUNT", "Count"),
];
/// The lengths of windows, besides the one that suits the range.
const WINDOWS: [(&str, &str); 2] = [("1d", "Day"), ("1n", "Month")];
/// The choice of one series for all rows. No tag is named so.
const NO_SPLIT: &str = " ";
/// The choice of a series for each combination of the [`naming_tags`].
const ALL_TAGS: &str = " *";

/// Without `table`, the selector of tables. With it, those for `column`, `function`, `limit`, `split` and `window`,
/// and the query in `data-sql`. A choice that is missing or does not fit the others gets a default. Only `limit` has none,
/// and the query is empty until it is given.
pub(super) async fn choices(operator: Operator, Extension(slots): Extension<Arc<Slots>>) -> Reply {
    Ok(fragment(slots.run(&operator, Box::pin(render(&operator))).await?))
}

async fn render(operator: &Operator) -> Result<Html> {
    let params = &operator.params;
    let chosen = params.parse("table", "one of the tables that the page offers", |text| {
        serde_json::from_str::<(String, String)>(text).ok()
    });
    let Some((database, name)) = chosen? else { return Ok(table_selector(&table_names(operator).await)) };
    let table =
        Table::describe(operator, &operator.context(), ObjectName::new(Some(&database), name)).await?;
    let wishes = ["column", "function", "limit", "split", "window"].map(|name| params.get(name));
    let is_hashed = has_generated_names(operator, &table).await?;
    Ok(match Choice::new(&table, Kind::of(params)?.unwrap_or_default(), wishes, is_hashed) {
        Some(choice) => choice.render(),
        None => html! { p.muted { "This table has no column for this type of panel." } },
    })
}

/// Whether the children of `table` are named by hashes, to judge by one of them.
async fn has_generated_names(operator: &Operator, table: &Table) -> Result<bool> {
    if !table.has_tbname() {
        return Ok(false);
    }
    let statement = query::parser::parse(&format!("SELECT TAGS tbname FROM {} LIMIT 1", table.quoted()))?;
    // It only decides a default, so an offline vgroup is no error.
    let rows = operator.rows(statement).await.unwrap_or_default().rows;
    Ok(rows.first().is_some_and(|row| is_generated_name(row.text(TBNAME))))
}

fn table_selector(names: &[ObjectName]) -> Html {
    html! {
        label {
            "Table"
            select #builder-table data-choice="table" {
                option value="" { (if names.is_empty() { "No tables yet" } else { "Choose, or write SQL" }) }
                @for name in names { option value=(serde_json::json!([name.database, name.name])) { (name) } }
            }
        }
        div #builder-columns {}
    }
}

/// Super tables and views come first. A database that does not answer is left out.
async fn table_names(operator: &Operator) -> Vec<ObjectName> {
    let mut databases = operator.engine.database_names(&operator.session);
    databases.retain(|name| !internal::is_database(name));
    let mut names = Vec::new();
    for set in [TableSet::Catalog, TableSet::Normal] {
        for database in databases.iter().take(DATABASES_MAX) {
            let search = TableSearch { database, set, contains: "", after: "", limit: TABLES_MAX };
            let page = operator.engine.search_tables(&operator.session, search).await.unwrap_or_default();
            names.extend(page.tables.into_keys().map(|name| ObjectName::new(Some(database), name)));
        }
    }
    names
}

struct Choice<'a> {
    table: &'a Table,
    kind: Kind,
    column: &'a Column,
    function: &'static str,
    /// The second argument of CONSUMPTION.
    limit: Option<f64>,
    split: Option<&'a str>,
    window: Option<&'static str>,
}

impl<'a> Choice<'a> {
    /// `None` if the table has no column for this kind of panel.
    fn new(
        table: &'a Table,
        kind: Kind,
        [column, function, limit, split, window]: [Option<&str>; 5],
        is_hashed: bool,
    ) -> Option<Self> {
        let columns = || columns(table, kind);
        let column = columns().find(|known| Some(known.name.as_str()) == column);
        let column =
            column.or_else(|| columns().find(|known| is_number(known))).or_else(|| columns().next())?;
        let default =
            if matches!(kind, Kind::Chart | Kind::Bar) && is_number(column) { "AVG" } else { "LAST" };
        let function = functions(table, column).map(|(name, _)| name).find(|name| Some(*name) == function);
        let tags = Vec::from_iter(table.selectable_tags().map(|tag| tag.name.as_str()));
        let naming = naming_tags(table);
        let split = match (tags.iter().find(|tag| Some(**tag) == split), tags.as_slice()) {
            _ if split == Some(NO_SPLIT) => None,
            (None, _) if naming.len() > 1 && (is_hashed || split == Some(ALL_TAGS)) => Some(ALL_TAGS),
            (None, _) if naming.len() == 1 && is_hashed => naming.first().copied(),
            (None, [GROUP_TAG, TBNAME]) => Some(TBNAME),
            // A table's only tag usually names the device better than the table's name does.
            (Some(tag), _) | (None, [tag, TBNAME] | [.., tag]) => Some(*tag),
            (None, []) => None,
        };
        let limit = limit
            .and_then(|text| text.trim().parse().ok())
            .filter(|limit: &f64| limit.is_finite() && *limit > 0.0);
        let window = WINDOWS.into_iter().map(|(length, _)| length).find(|length| Some(*length) == window);
        Some(Self { table, kind, column, function: function.unwrap_or(default), limit, split, window })
    }

    fn needs_limit(&self) -> bool {
        self.function == CONSUMPTION && self.kind != Kind::Table
    }

    fn sql(&self) -> String {
        let name = |name: &str| match self.table.is_pseudo(name) {
            true => name.to_owned(),
            false => qualified(&[name], SqlDialect::Tdengine),
        };
        let table = qualified(&[&self.table.database, &self.table.name.name], SqlDialect::Tdengine);
        let column = name(&self.column.name);
        let split = self.split.map(|split| match split {
            ALL_TAGS => Vec::from_iter(naming_tags(self.table).into_iter().map(name)).join(", "),
            tag => name(tag),
        });
        let key = split.as_ref().map(|split| format!("{split}, ")).unwrap_or_default();
        let by = |clause: &str| split.as_ref().map(|split| format!("\n{clause} {split}")).unwrap_or_default();
        let value = match (self.needs_limit(), self.limit) {
            (false, _) => format!("{}({column}) AS {column}", self.function),
            (true, Some(limit)) => format!("{CONSUMPTION}({column}, {limit}) AS {column}"),
            (true, None) => return String::new(),
        };
        match (self.kind, self.table.time().map(name)) {
            (Kind::Bar, _) if split.is_some() && self.window.is_none() => {
                format!("SELECT {key}{value}\nFROM {table}{}", by("GROUP BY"))
            }
            (Kind::Chart | Kind::Bar, _) => {
                format!(
                    "SELECT _wstart, {key}{value}\nFROM {table}{}\nINTERVAL({})",
                    by("PARTITION BY"),
                    self.window.unwrap_or("$interval")
                )
            }
            (Kind::Value, _) => format!("SELECT {key}{value}\nFROM {table}{}", by("GROUP BY")),
            (Kind::Table | Kind::Alarms, Some(time)) => format!(
                "SELECT {time}, {key}{column}\nFROM {table}\nWHERE {column} IS NOT NULL\nORDER BY {time} DESC LIMIT 100"
            ),
            (Kind::Table | Kind::Alarms, None) => format!("SELECT {key}{column}\nFROM {table}\nLIMIT 100"),
        }
    }

    fn render(&self) -> Html {
        html! {
            label data-sql=(self.sql()) data-title=(self.column.name) {
                "Column"
                select #builder-column data-choice="column" {
                    @for Column { name, .. } in columns(self.table, self.kind) {
                        option value=(name) selected[*name == self.column.name] { (name) }
                    }
                }
            }
            label hidden[self.kind == Kind::Table] {
                "Function"
                select #builder-function data-choice="function" {
                    @for (name, label) in functions(self.table, self.column) { option value=(name) selected[name == self.function] { (label) } }
                }
            }
            label hidden[!self.needs_limit()] {
                "Most in an hour"
                input #builder-limit data-choice="limit" inputmode="decimal" value=[self.limit] autocomplete="off";
                small { "Required: a number, such as 50, that no meter exceeds. A larger step counts as a fault." }
            }
            label hidden[!matches!(self.kind, Kind::Chart | Kind::Bar)] {
                "Per"
                select #builder-window data-choice="window" {
                    option value="" { (if self.kind == Kind::Bar && self.split.is_some() { "Whole range" } else { "Automatic window" }) }
                    @for (length, label) in WINDOWS { option value=(length) selected[Some(length) == self.window] { (label) } }
                }
            }
            label hidden[self.table.selectable_tags().next().is_none()] {
                "Split by"
                select #builder-split data-choice="split" {
                    option value=(NO_SPLIT) { "(nothing)" }
                    @if naming_tags(self.table).len() > 1 {
                        option value=(ALL_TAGS) selected[self.split == Some(ALL_TAGS)] { "(all tags)" }
                    }
                    @for Column { name, .. } in self.table.selectable_tags() {
                        option value=(name) selected[Some(name.as_str()) == self.split] { (name) }
                    }
                }
            }
        }
    }
}

/// The tags that together name a child for people. There are none if only another type of tag may tell children apart.
fn naming_tags(table: &Table) -> Vec<&str> {
    if !table.has_tbname() || table.selectable_tags().count() < table.tags().count() {
        return Vec::new();
    }
    table.tags().map(|tag| tag.name.as_str()).filter(|name| !matches!(*name, TBNAME | GROUP_TAG)).collect()
}

fn columns(table: &Table, kind: Kind) -> impl Iterator<Item = &Column> {
    table.columns.iter().filter(move |column| match column.of_type {
        _ if column.is_tag => false,
        Type::Integer | Type::Fraction | Type::Bool => true,
        Type::Text => !matches!(kind, Kind::Chart | Kind::Bar),
        Type::Time | Type::Other => false,
    })
}

const fn is_number(column: &Column) -> bool {
    matches!(column.of_type, Type::Integer | Type::Fraction)
}

fn functions(table: &Table, column: &Column) -> impl Iterator<Item = (&'static str, &'static str)> {
    let (is_number, is_view) = (is_number(column), table.is_view);
    FUNCTIONS.into_iter().filter(move |(name, _)| match *name {
        "LAST" | "COUNT" => true,
        // A view does not tell its counters apart.
        CONSUMPTION => is_number && !is_view,
        _ => is_number,
    })
}

#[cfg(test)]
mod tests {
    use super::super::tags;
    use super::*;

    fn table(tags: &[&str]) -> Table {
        let column = |name: &str, of_type, is_tag| Column { name: name.to_owned(), of_type, is_tag };
        let mut columns = vec![column("ts", Type::Time, false), column("v", Type::Fraction, false)];
        columns.extend(tags.iter().chain(&[TBNAME]).map(|tag| column(tag, Type::Text, true)));
        Table { name: ObjectName::new(Some("d"), "s"), database: "d".to_owned(), columns, is_view: false }
    }

    #[test]
    fn tables_with_hashes_for_names_are_split_by_their_tags() {
        for (tags, is_hashed, keys) in [
            (&["host", "site"][..], false, "tbname"),
            (&["host", "site"][..], true, "host, site"),
            (&["group_id", "site"][..], true, "site"),
            (&["group_id"][..], true, "tbname"),
        ] {
            let sql = Choice::new(&table(tags), Kind::Chart, [None; 5], is_hashed).unwrap().sql();
            assert!(sql.contains(&format!("PARTITION BY {keys}\n")), "{sql}");
        }
    }

    #[test]
    fn the_selector_offers_the_hash_of_a_stream_last() {
        assert_eq!(tags::names(&[table(&["group_id", "site"])], None), ["site", "tbname", "group_id"]);
    }

    #[test]
    fn consumption_needs_a_limit_and_bars_can_be_days_or_months() {
        let table = table(&["meter"]);
        let sql = |limit, window| {
            Choice::new(&table, Kind::Bar, [None, Some(CONSUMPTION), limit, None, window], false)
                .unwrap()
                .sql()
        };
        assert_eq!(
            sql(Some(" 2.5"), Some("1n")),
            "SELECT _wstart, meter, CONSUMPTION(v, 2.5) AS v\nFROM d.s\nPARTITION BY meter\nINTERVAL(1n)"
        );
        assert_eq!(
            sql(Some("50"), Some("1d) --")),
            "SELECT meter, CONSUMPTION(v, 50) AS v\nFROM d.s\nGROUP BY meter"
        );
        for limit in [None, Some("0"), Some("inf"), Some("1,5"), Some("1) --")] {
            assert_eq!(sql(limit, None), "", "{limit:?}");
        }
    }
}
