//! The schema of the target table, whether it exists or is still to be created.

use std::ops::RangeInclusive;

use client::Column;
use model::{AcceptedTimes, quote_name};

/// The columns and tags of a table.
#[derive(Clone, Debug)]
pub struct Table {
    /// The primary timestamp first.
    pub columns: Vec<Column>,
    /// Empty for a normal table.
    pub tags: Vec<Column>,
    /// The name of the second column of a composite key.
    pub key: Option<String>,
    /// The ticks that it accepts.
    pub times: AcceptedTimes,
}

impl Table {
    /// Whether this tag is the server's, or line protocol added it by itself, so that a file need not have it.
    pub(super) fn is_hidden(&self, tag: &Column) -> bool {
        model::tag_digest::is_server_tag(&tag.name)
            || ([ingest::RETENTION_POLICY, ingest::NO_TAG].contains(&tag.name.as_str())
                && self.columns.first().is_some_and(|time| time.name == ingest::POINT_TIME))
    }

    /// Gives the column or tag with the name of `changed` its type.
    pub(super) fn change(&mut self, changed: &Column) {
        let named = self.columns.iter_mut().chain(&mut self.tags).find(|column| column.name == changed.name);
        if let Some(column) = named {
            column.data_type = changed.data_type;
        }
    }

    /// Columns and tags in the syntax of CREATE TABLE, at most `columns_max` of each.
    pub(super) fn definition(&self, columns_max: usize) -> String {
        let define = |columns: &[Column]| {
            let shown = columns.iter().take(columns_max).map(|column| {
                let key = if self.key.as_ref() == Some(&column.name) { " COMPOSITE KEY" } else { "" };
                format!("{} {}{key}", quote_name(&column.name), column.data_type)
            });
            let more =
                (columns.len() > columns_max).then(|| format!("and {} more", columns.len() - columns_max));
            shown.chain(more).collect::<Vec<_>>().join(", ")
        };
        match self.tags.is_empty() {
            true => format!("({})", define(&self.columns)),
            false => format!("({}) TAGS ({})", define(&self.columns), define(&self.tags)),
        }
    }
}

/// The options of a database that decide which times it accepts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Database {
    pub precision: model::Precision,
    pub keep_s: i64,
}

impl Database {
    /// The server's default of 3650 days.
    pub const KEEP_S_DEFAULT: i64 = 3_650 * 86_400;

    /// The options in the syntax of CREATE DATABASE.
    pub fn options(self, replicas: u8) -> String {
        let replica = if replicas == 1 { String::new() } else { format!(" REPLICA {replicas}") };
        match self.keep_s {
            Self::KEEP_S_DEFAULT => format!("PRECISION '{}'{replica}", self.precision),
            keep_s => format!("PRECISION '{}' KEEP {}{replica}", self.precision, keep_s / 86_400),
        }
    }

    pub fn times(self, now_s: i64) -> RangeInclusive<i64> {
        now_s.saturating_sub(self.keep_s).saturating_mul(self.precision.ticks_per_second())
            ..=self.precision.max_ticks()
    }
}
