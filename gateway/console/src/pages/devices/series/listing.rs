//! Finds the first series that match a search, in some order. Each table gives its own first names, and these are merged.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use model::cold::ColdSort as _;
use model::series::is_generated_name;
use model::{Error, Result, quote_name, quote_text};
use query::stream::is_stream_child;

use super::alarms::ActiveAlarms;
use super::order::{Order, natural_key};
use super::tables::{Column, Table};
use crate::pages::devices::statements::{select, text_list, time_ms};
use crate::rows::Row;
use crate::web::Operator;

/// Up to this many series are always counted, and a table with no more is sorted by its series' labels.
pub(super) const COUNTED_MAX: usize = 1_000;
/// The tables that are queried at once.
const TABLES_AT_ONCE: usize = 16;
/// Further words of a search are ignored.
const WORDS_MAX: usize = 8;

pub(super) struct Request<'a> {
    pub tables: &'a [Table],
    /// Each word must occur in the name of the series or its table, or in a tag's value. `tag=value` matches exactly.
    pub search: &'a str,
    pub order: Order<'a>,
    /// The position after the last entry that is needed.
    pub end: usize,
}

pub(super) struct Entry {
    /// A position in [`Request::tables`].
    pub table: usize,
    pub name: String,
    /// Lower ones come first. Equal ones stay in the order of their tables, and within those of their names.
    rank: i64,
}

#[derive(Default)]
pub(super) struct Listing {
    /// Those before [`Request::end`] are in their final order.
    pub entries: Vec<Entry>,
    /// Whether there may be further series.
    pub is_cut: bool,
    /// The first failure. Its table is left out.
    pub error: Option<Error>,
}

impl Request<'_> {
    pub async fn run(&self, operator: &Operator) -> Listing {
        let mut listing = Listing::default();
        let alarms = match self.order {
            Order::Alarms => ActiveAlarms::newest(operator).await,
            _ => Ok(ActiveAlarms::default()),
        };
        let alarms = alarms.unwrap_or_else(|error| {
            listing.error = Some(error);
            ActiveAlarms::default()
        });
        let tables = Vec::from_iter(self.tables.iter().enumerate());
        for chunk in tables.chunks(TABLES_AT_ONCE) {
            // By name, no series of a later table comes before these.
            let settled = listing.entries.iter().filter(|entry| entry.rank == 0).count();
            if self.order == Order::Name && settled > self.end {
                listing.is_cut = true;
                break;
            }
            let reads =
                chunk.iter().map(|&(position, table)| self.entries(operator, position, table, &alarms));
            for found in join_all(Vec::from_iter(reads)).await {
                match found {
                    Ok(entries) => listing.entries.extend(entries),
                    Err(error) => _ = listing.error.get_or_insert(error),
                }
            }
            listing.entries.cold_sort_by_key(|entry| entry.rank);
            listing.is_cut |= listing.entries.len() >= self.limit();
            listing.entries.truncate(self.limit());
        }
        listing
    }

    /// One more than is needed, which shows whether there are more.
    fn limit(&self) -> usize {
        self.end.max(COUNTED_MAX) + 1
    }

    async fn entries(
        &self,
        operator: &Operator,
        position: usize,
        table: &Table,
        alarms: &ActiveAlarms,
    ) -> Result<Vec<Entry>> {
        let Some(condition) = condition(table, self.search) else { return Ok(Vec::new()) };
        let ranked = match self.order {
            Order::Silent | Order::Recent => self.by_time(operator, table, &condition).await?,
            Order::Alarms => self.by_alarms(operator, table, &condition, alarms).await?,
            Order::Name | Order::Tag(_) => {
                let names = self.names(operator, table, &condition).await?;
                let rank = i64::from(is_derived(table, &names));
                names.into_iter().map(|name| (name, rank)).collect()
            }
        };
        Ok(ranked.into_iter().map(|(name, rank)| Entry { table: position, name, rank }).collect())
    }

    async fn names(&self, operator: &Operator, table: &Table, condition: &str) -> Result<Vec<String>> {
        if !table.is_super {
            return Ok(vec![table.name.clone()]);
        }
        let tag = if let Order::Tag(tag) = self.order { Some(quote_name(tag)) } else { None };
        let first = tag.as_ref().map(|tag| format!("{tag} NULLS LAST, ")).unwrap_or_default();
        let (from, limit) = (table.quoted(), self.limit());
        let sql = format!("SELECT TAGS tbname FROM {from} {condition} ORDER BY {first}tbname LIMIT {limit}");
        let rows = select(operator, &sql).await?;
        let mut names = Vec::from_iter(rows.iter().map(|row| row.text("tbname").to_owned()));
        if tag.is_none() && names.len() <= COUNTED_MAX {
            let hashes = Vec::from_iter(names.iter().map(String::as_str).filter(|it| is_generated_name(it)));
            let series = if hashes.is_empty() { Vec::new() } else { table.series(operator, &hashes).await? };
            let labels = BTreeMap::from_iter(series.into_iter().map(|it| (it.name, it.label)));
            names.cold_sort_by_key(|name| natural_key(labels.get(name).unwrap_or(name)));
        }
        Ok(names)
    }

    async fn by_time(
        &self,
        operator: &Operator,
        table: &Table,
        condition: &str,
    ) -> Result<Vec<(String, i64)>> {
        let is_recent = self.order == Order::Recent;
        let direction = if is_recent { "DESC NULLS LAST" } else { "ASC NULLS FIRST" };
        // With COUNT, a table without rows has a result too.
        let sql = format!(
            "SELECT tbname, LAST_ROW(_rowts) AS `#time`, COUNT(*) FROM {} {condition} GROUP BY tbname \
             ORDER BY `#time` {direction}, tbname LIMIT {}",
            table.quoted(),
            self.limit()
        );
        let rank = |time_ms: i64| if is_recent { time_ms.saturating_neg() } else { time_ms };
        let rows = select(operator, &sql).await?;
        let entry =
            |row: &Row| (row.text("tbname").to_owned(), rank(time_ms(row, "#time").unwrap_or(i64::MIN)));
        Ok(rows.iter().map(entry).collect())
    }

    async fn by_alarms(
        &self,
        operator: &Operator,
        table: &Table,
        condition: &str,
        alarms: &ActiveAlarms,
    ) -> Result<Vec<(String, i64)>> {
        let mut names = self.names(operator, table, condition).await?;
        let alarmed = alarms.children_of(table);
        if names.len() >= self.limit() && !alarmed.is_empty() {
            let joint = if condition.is_empty() { "WHERE" } else { "AND" };
            let narrowed = format!("{condition} {joint} tbname IN ({})", text_list(alarmed.iter().copied()));
            names.retain(|name| !alarmed.contains(name.as_str()));
            names.extend(self.names(operator, table, &narrowed).await?);
        }
        let calm = i64::from(is_derived(table, &names));
        let mut ranked = Vec::from_iter(names.into_iter().map(|name| {
            let rank = alarms.rank(table.database(), &name).unwrap_or(calm);
            (name, rank)
        }));
        ranked.cold_sort_by_key(|(_, rank)| *rank);
        Ok(ranked)
    }
}

/// Whether a stream writes the table. Its series follow those that were measured.
fn is_derived(table: &Table, names: &[String]) -> bool {
    names.first().is_some_and(|name| is_stream_child(&table.name, name))
}

/// The WHERE clause for `search`, which is empty if all series match. `None` if none can.
fn condition(table: &Table, search: &str) -> Option<String> {
    let path = table.path().to_lowercase();
    let words = search.split_whitespace().take(WORDS_MAX).filter(|word| !path.contains(&word.to_lowercase()));
    let conditions = Vec::from_iter(words.map(|word| word_condition(table, word)));
    match (conditions.is_empty(), table.is_super) {
        (true, _) => Some(String::new()),
        (false, true) => Some(format!("WHERE {}", conditions.join(" AND "))),
        (false, false) => None,
    }
}

fn word_condition(table: &Table, word: &str) -> String {
    let text_of = |tag: &Column| match quote_name(&tag.name) {
        name if tag.data_type.is_string() => name,
        name => format!("CAST({name} AS VARCHAR(64))"),
    };
    let tags = || table.tags.iter().filter(|tag| tag.data_type.is_string() || tag.data_type.is_integer());
    if let Some((name, value)) = word.split_once('=')
        && let Some(tag) = tags().find(|tag| tag.name.eq_ignore_ascii_case(name))
    {
        return format!(
            "LOWER({}) IN ({})",
            text_of(tag),
            text_list(spellings(value).iter().map(String::as_str))
        );
    }
    let is_number = word.chars().all(|c| c.is_ascii_digit() || c == '-');
    let texts = tags().filter(|tag| tag.data_type.is_string() || is_number).map(text_of);
    let words = spellings(word);
    let contains = |text: String| {
        Vec::from_iter(
            words.iter().map(|word| format!("POSITION({} IN LOWER({text})) > 0", quote_text(word))),
        )
    };
    format!(
        "({})",
        Vec::from_iter(["tbname".to_owned()].into_iter().chain(texts).flat_map(contains)).join(" OR ")
    )
}

/// What LOWER, which changes only ASCII letters, makes of `word` as typed, in lower case, in upper case and capitalized.
fn spellings(word: &str) -> BTreeSet<String> {
    let lower = word.to_lowercase();
    let capitalized =
        lower.chars().take(1).flat_map(char::to_uppercase).chain(lower.chars().skip(1)).collect();
    BTreeSet::from(
        [word.to_owned(), word.to_uppercase(), capitalized, lower].map(|it| it.to_ascii_lowercase()),
    )
}
