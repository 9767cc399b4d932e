//! Writes the CREATE STREAM statement of a materialized view.

use model::{DataType, NCHAR_TAG_CHARS_MAX, Result, VARCHAR_TAG_BYTES_MAX, quote_name};
use sql::ast::{Expr, ObjectName, ViewSelect, ViewTerm, Window, WindowDuration};

use super::{refused, view_stream_name};
use crate::stream::source::Source;

/// The parts of the statement.
pub(super) struct Rollup<'a> {
    /// With its database, like `source`, so that the text means the same in every session.
    pub target: ObjectName,
    pub source: ObjectName,
    pub select: &'a ViewSelect,
    /// The item that selects the start of the window.
    pub time: Option<&'a ViewTerm>,
    /// The items that become the other columns.
    pub values: Vec<&'a ViewTerm>,
    pub keys: Vec<Key>,
    pub window: &'a Window,
    /// CLOSED LEFT or CLOSED RIGHT.
    pub side: Option<&'static str>,
}

/// A grouping key, which becomes a tag.
pub(super) struct Key {
    pub term: ViewTerm,
    pub data_type: DataType,
    pub is_selected: bool,
}

impl<'a> Rollup<'a> {
    /// Makes an item of the select list the timestamp, a tag or a column.
    pub(super) fn add_item(&mut self, item: &'a ViewTerm, is_time: bool, source: &Source<'_>) {
        let key =
            self.keys.iter_mut().find(|key| !key.is_selected && source.is_same(&key.term.expr, &item.expr));
        match key {
            _ if is_time && self.time.is_none() => self.time = Some(item),
            Some(key) => {
                key.is_selected = true;
                key.term.alias = item.alias.clone().or_else(|| key.term.alias.clone());
            }
            None => self.values.push(item),
        }
    }

    pub(super) fn statement(&self) -> Result<String> {
        let name = view_stream_name(self.target.database.as_deref().unwrap_or_default(), &self.target.name);
        let mut parts = vec![format!(
            "CREATE STREAM {} TRIGGER AT_ONCE IGNORE EXPIRED 0 FILL_HISTORY 1 INTO {}",
            quote_name(&name),
            table_name(&self.target)
        )];
        let (mut tags, mut partitions) = (Vec::new(), Vec::new());
        for key in &self.keys {
            tags.push(key.tag()?);
            partitions.push(format!("{} AS {}", key.term.text, key.name()?));
        }
        if let Some(first) = self.keys.first() {
            parts.push(format!("TAGS ({})", tags.join(", ")));
            parts.extend(first.subtable()?);
        }
        parts.push(format!("AS SELECT {} FROM {}", self.items().join(", "), table_name(&self.source)));
        parts.extend(self.select.alias.as_deref().map(quote_name));
        parts.extend(self.select.filter.as_ref().map(|filter| format!("WHERE {}", filter.text)));
        parts.extend((!partitions.is_empty()).then(|| format!("PARTITION BY {}", partitions.join(", "))));
        parts.push(self.interval()?);
        parts.extend(self.side.map(str::to_owned));
        parts.extend(self.select.having.as_ref().map(|having| format!("HAVING {}", having.text)));
        Ok(parts.join(" "))
    }

    fn items(&self) -> Vec<String> {
        let time = match self.time {
            Some(ViewTerm { alias: Some(name), .. } | ViewTerm { expr: Expr::Function { name, .. }, .. }) => {
                name.as_str()
            }
            _ => "_wstart",
        };
        let values = self.values.iter().map(|item| match &item.alias {
            Some(alias) => format!("{} AS {}", item.text, quote_name(alias)),
            None => item.text.clone(),
        });
        [format!("_wstart AS {}", quote_name(time))].into_iter().chain(values).collect()
    }

    fn interval(&self) -> Result<String> {
        let Window::Interval { interval, offset, sliding, .. } = self.window else {
            return Err(refused(self.window.name(), "use INTERVAL, or CREATE STREAM"));
        };
        let offset = offset.map(|offset| format!(", {}", duration(offset))).unwrap_or_default();
        let sliding = sliding.map(|step| format!(" SLIDING({})", duration(step))).unwrap_or_default();
        Ok(format!("INTERVAL({}{offset}){sliding}", duration(*interval)))
    }
}

impl Key {
    /// The name of its tag, in quotes.
    fn name(&self) -> Result<String> {
        let ViewTerm { expr, text, alias, at } = &self.term;
        let name = match (alias, expr) {
            (Some(name), _) | (None, Expr::Column { name, .. }) => name.as_str(),
            _ => {
                let construct = format!("the key {text} without a name");
                return Err(refused(construct, "select it with AS name").or_at(at.0));
            }
        };
        match name {
            // In a query on the view, that is the name of one of its own child tables.
            "tbname" if self.is_selected => {
                Err(refused("a column named tbname", "rename it, as in tbname AS device").or_at(at.0))
            }
            "tbname" => Ok(quote_name("tag_tbname")),
            _ => Ok(quote_name(name)),
        }
    }

    /// Text gets the longest tag, because writers widen the source's tags and columns.
    fn tag(&self) -> Result<String> {
        let name = self.name()?;
        Ok(match self.data_type {
            DataType::Varchar(_) => format!("{name} VARCHAR({VARCHAR_TAG_BYTES_MAX})"),
            DataType::NChar(_) => format!("{name} NCHAR({NCHAR_TAG_CHARS_MAX})"),
            _ => name,
        })
    }

    /// The clause that begins the names of child tables with its value.
    fn subtable(&self) -> Result<Option<String>> {
        let name = self.name()?;
        Ok(match self.data_type {
            text if text.is_string() => Some(format!("SUBTABLE({name})")),
            number if number.is_numeric() => Some(format!("SUBTABLE(CAST({name} AS VARCHAR(64)))")),
            _ => None,
        })
    }
}

pub(super) fn table_name(name: &ObjectName) -> String {
    Vec::from_iter(name.database.iter().chain([&name.name]).map(|part| quote_name(part))).join(".")
}

fn duration(duration: WindowDuration) -> String {
    match duration {
        WindowDuration::Literal(literal) => literal.to_string(),
        WindowDuration::Ticks(ticks) => ticks.to_string(),
        WindowDuration::Auto => "AUTO".to_owned(),
    }
}
