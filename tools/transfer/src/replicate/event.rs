//! Parses the JSON events of a WITH META topic.

use model::{Code, DataType, Error, Result};
use serde::Deserialize;
use serde_json::Value as Json;

/// A schema change or a delete.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Event {
    CreateStable(Definition),
    CreateTable(Definition),
    CreateChildren(Vec<Child>),
    Alter {
        kind: TableKind,
        table: String,
        change: Change,
    },
    SetTags(Vec<NewTags>),
    DropStable(String),
    DropTables(Vec<String>),
    /// All have the same time range.
    Delete(Vec<Delete>),
}

/// The kind of table that an ALTER applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TableKind {
    Stable,
    Normal,
}

/// A super table or a normal table.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Definition {
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
    pub(super) tags: Vec<Column>,
}

/// A column or tag.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) data_type: DataType,
    pub(super) storage: Storage,
    /// Part of a composite key.
    pub(super) is_key: bool,
}

/// The storage options that the event gives for a column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) struct Storage {
    pub(super) encode: Option<String>,
    pub(super) compress: Option<String>,
    pub(super) level: Option<String>,
}

/// A child table; tags that are NULL are left out.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Child {
    pub(super) name: String,
    pub(super) stable: String,
    pub(super) tags: Vec<(String, Json)>,
}

/// The new values of some tags of a child table. `None` is NULL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NewTags {
    pub(super) table: String,
    pub(super) tags: Vec<(String, Option<String>)>,
}

/// What an ALTER changes.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    AddColumn(Column),
    DropColumn(String),
    RenameColumn {
        from: String,
        to: String,
    },
    ModifyColumn(Column),
    /// MODIFY COLUMN to a number, of a column that is or was text.
    ParseColumn(Column),
    AddTag(Column),
    DropTag(String),
    RenameTag {
        from: String,
        to: String,
    },
    ModifyTag(Column),
    Storage {
        column: String,
        storage: Storage,
    },
    /// A change of COMMENT or TTL. The event has neither the option nor its value.
    Options,
}

/// A delete of a closed time range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Delete {
    /// For a super table, the delete applies only to the child tables in the event's vgroup.
    pub(super) table: String,
    pub(super) timestamp: String,
    pub(super) first: i64,
    pub(super) last_inclusive: i64,
}

impl Event {
    /// Whether all vgroups must reach the event before it is applied. Changes of a column's storage options are also in
    /// every vgroup's WAL, but repeating them is harmless.
    pub(super) fn needs_barrier(&self) -> bool {
        match self {
            Self::CreateStable(_) | Self::DropStable(_) => true,
            Self::Alter { kind: TableKind::Stable, change, .. } => {
                !matches!(change, Change::Storage { .. } | Change::Options)
            }
            _ => false,
        }
    }
}

#[derive(Deserialize)]
struct Batch {
    metas: Vec<Json>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Raw {
    r#type: String,
    table_type: Option<String>,
    #[serde(default)]
    table_name: String,
    #[serde(default)]
    columns: Vec<RawColumn>,
    #[serde(default)]
    tags: Vec<Json>,
    using: Option<String>,
    #[serde(default)]
    create_list: Vec<RawChild>,
    alter_type: Option<u8>,
    #[serde(default)]
    col_name: String,
    #[serde(default)]
    col_new_name: String,
    col_type: Option<u32>,
    #[serde(default)]
    col_length: u32,
    #[serde(default)]
    was_text: bool,
    #[serde(flatten)]
    storage: Storage,
    col_value: Option<String>,
    #[serde(default)]
    col_value_null: bool,
    table_name_list: Option<Vec<String>>,
    sql: Option<String>,
}

#[derive(Deserialize)]
struct RawColumn {
    name: String,
    r#type: u32,
    #[serde(default)]
    length: u32,
    #[serde(default, rename = "isPrimarykey")]
    is_key: bool,
    #[serde(flatten)]
    storage: Storage,
}

#[derive(Deserialize)]
struct RawTag {
    name: String,
    value: Json,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawSet {
    col_name: String,
    col_value: Option<String>,
    #[serde(default)]
    col_value_null: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawChild {
    table_name: String,
    using: String,
    tags: Vec<RawTag>,
}

/// Parses a single event or a batch of them.
///
/// # Errors
/// [`Code::InvalidMessage`] if the text is not an event, or its kind is unknown.
pub(super) fn parse(json: &str) -> Result<Vec<Event>> {
    let invalid =
        |e: serde_json::Error| Error::with(Code::InvalidMessage, format!("event={json}")).caused_by(e);
    let whole: Json = serde_json::from_str(json).map_err(invalid)?;
    let objects = if whole.get("metas").is_some() {
        serde_json::from_value::<Batch>(whole).map_err(invalid)?.metas
    } else {
        vec![whole]
    };
    let one = |object: Json| {
        let raw: Raw = serde_json::from_value(object).map_err(invalid)?;
        event(raw).map_err(|e| match e {
            ParseError::UnknownKind => Error::with(Code::InvalidMessage, format!("unknown event={json}")),
            ParseError::Json(e) => invalid(e),
            ParseError::Type(e) => e,
        })
    };
    objects.into_iter().map(one).collect()
}

/// Joins the events that one statement gives for each of its tables, so that few statements apply them.
pub(super) fn merge(events: Vec<Event>) -> Vec<Event> {
    let range = |deletes: &[Delete]| deletes.first().map(|delete| (delete.first, delete.last_inclusive));
    let mut merged: Vec<Event> = Vec::new();
    for mut event in events {
        match (merged.last_mut(), &mut event) {
            (Some(Event::SetTags(all)), Event::SetTags(more)) => all.append(more),
            (Some(Event::Delete(all)), Event::Delete(more)) if range(all) == range(more) => all.append(more),
            _ => merged.push(event),
        }
    }
    merged
}

enum ParseError {
    UnknownKind,
    Json(serde_json::Error),
    Type(Error),
}

impl From<serde_json::Error> for ParseError {
    fn from(e: serde_json::Error) -> Self {
        Self::Json(e)
    }
}

fn event(raw: Raw) -> Result<Event, ParseError> {
    let table_type = raw.table_type.clone().unwrap_or_default();
    Ok(match (raw.r#type.as_str(), table_type.as_str()) {
        ("create", "super") => Event::CreateStable(definition(raw)?),
        ("create", "normal") => Event::CreateTable(definition(raw)?),
        ("create", "child") => Event::CreateChildren(children(raw)?),
        ("alter", "child") if matches!(raw.alter_type, Some(4 | 15)) => set_tags(raw)?,
        ("alter", table_type) => {
            let kind = if table_type == "super" { TableKind::Stable } else { TableKind::Normal };
            let table = raw.table_name.clone();
            Event::Alter { kind, table, change: change(raw)? }
        }
        ("drop", "super") => Event::DropStable(raw.table_name),
        ("drop", _) => Event::DropTables(raw.table_name_list.ok_or(ParseError::UnknownKind)?),
        ("delete", _) => {
            Event::Delete(vec![raw.sql.as_deref().and_then(delete).ok_or(ParseError::UnknownKind)?])
        }
        _ => return Err(ParseError::UnknownKind),
    })
}

fn column(raw: RawColumn) -> Result<Column, ParseError> {
    let data_type = proto::convert::type_from_wire(raw.r#type, raw.length).map_err(ParseError::Type)?;
    Ok(Column { name: raw.name, data_type, storage: raw.storage, is_key: raw.is_key })
}

fn definition(raw: Raw) -> Result<Definition, ParseError> {
    let columns = raw.columns.into_iter().map(column).collect::<Result<_, _>>()?;
    let tags = raw.tags.into_iter().map(|tag| column(serde_json::from_value(tag)?));
    Ok(Definition { name: raw.table_name, columns, tags: tags.collect::<Result<_, _>>()? })
}

fn children(raw: Raw) -> Result<Vec<Child>, ParseError> {
    let list = if raw.create_list.is_empty() {
        let tags = raw.tags.into_iter().map(serde_json::from_value).collect::<Result<_, _>>()?;
        vec![RawChild { table_name: raw.table_name, using: raw.using.ok_or(ParseError::UnknownKind)?, tags }]
    } else {
        raw.create_list
    };
    let child = |raw: RawChild| {
        let tags = raw.tags.into_iter().map(|tag| (tag.name, tag.value)).collect();
        Child { name: raw.table_name, stable: raw.using, tags }
    };
    Ok(list.into_iter().map(child).collect())
}

fn set_tags(raw: Raw) -> Result<Event, ParseError> {
    let tags = if raw.alter_type == Some(4) {
        vec![(raw.col_name, raw.col_value.filter(|_| !raw.col_value_null))]
    } else {
        let one = |tag: Json| {
            let set: RawSet = serde_json::from_value(tag)?;
            Ok::<_, ParseError>((set.col_name, set.col_value.filter(|_| !set.col_value_null)))
        };
        raw.tags.into_iter().map(one).collect::<Result<_, _>>()?
    };
    Ok(Event::SetTags(vec![NewTags { table: raw.table_name, tags }]))
}

fn change(raw: Raw) -> Result<Change, ParseError> {
    let number = raw.alter_type.ok_or(ParseError::UnknownKind)?;
    let Raw { col_name, col_new_name, col_type, col_length, was_text, storage, .. } = raw;
    let typed = |name: String, storage: Storage| {
        let data_type = col_type.ok_or(ParseError::UnknownKind)?;
        column(RawColumn { name, r#type: data_type, length: col_length, is_key: false, storage })
    };
    Ok(match number {
        1 => Change::AddTag(typed(col_name, Storage::default())?),
        2 => Change::DropTag(col_name),
        3 => Change::RenameTag { from: col_name, to: col_new_name },
        5 | 14 => Change::AddColumn(typed(col_name, storage)?),
        6 => Change::DropColumn(col_name),
        7 if was_text => Change::ParseColumn(typed(col_name, Storage::default())?),
        7 => Change::ModifyColumn(typed(col_name, Storage::default())?),
        8 => Change::ModifyTag(typed(col_name, Storage::default())?),
        9 => Change::Options,
        10 => Change::RenameColumn { from: col_name, to: col_new_name },
        13 => Change::Storage { column: col_name, storage },
        _ => return Err(ParseError::UnknownKind),
    })
}

/// Parses ``delete from `tb` where `ts` >= S and `ts` <= E``. The names are not escaped, so parsing starts at the end.
fn delete(sql: &str) -> Option<Delete> {
    let (rest, last) = sql.rsplit_once(" <= ")?;
    let rest = rest.strip_suffix('`')?;
    let body = rest.strip_prefix("delete from `")?;
    body.match_indices(" and `").find_map(|(at, part)| {
        let (left, timestamp) = (body.get(..at)?, body.get(at + part.len()..)?);
        let (left, first) = left.rsplit_once(&format!("` where `{timestamp}` >= "))?;
        Some(Delete {
            table: left.to_owned(),
            timestamp: timestamp.to_owned(),
            first: first.parse().ok()?,
            last_inclusive: last.parse().ok()?,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(json: &str) -> Event {
        let mut events = parse(json).unwrap();
        assert_eq!(events.len(), 1, "{json}");
        events.remove(0)
    }

    #[test]
    fn create_events_are_parsed() {
        let create = r#"{"type":"create","tableType":"super","tableName":"st","columns":[{"name":"ts","type":9,
            "isPrimarykey":false,"encode":"delta-i","compress":"lz4","level":"medium"},
            {"name":"c","type":8,"length":9,"isPrimarykey":true}],
            "tags":[{"name":"g","type":4}]}"#;
        let Event::CreateStable(stable) = one(create) else { panic!("no super table") };
        let types: Vec<_> = stable.columns.iter().chain(&stable.tags).map(|c| c.data_type).collect();
        assert_eq!(types, [DataType::Timestamp, DataType::Varchar(9), DataType::Int]);
        assert_eq!(stable.columns[0].storage.encode.as_deref(), Some("delta-i"));
        assert_eq!(stable.columns.iter().map(|c| c.is_key).collect::<Vec<_>>(), [false, true]);
        let list = r#"{"type":"create","tableType":"child","tableName":"a","using":"st","tagNum":1,
            "tags":[{"name":"g","type":4,"value":9223372036854775807}],"createList":[
            {"tableName":"a","using":"st","tagNum":1,"tags":[{"name":"g","type":4,"value":9223372036854775807}]},
            {"tableName":"b","using":"st","tagNum":1,"tags":[]}]}"#;
        let Event::CreateChildren(children) = one(list) else { panic!("no children") };
        assert_eq!(children.iter().map(|c| c.name.as_str()).collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(children[0].tags[0].1.to_string(), "9223372036854775807");
        let batch = format!(r#"{{"tmq_meta_version":"1.0","metas":[{create},{list}]}}"#);
        assert_eq!(parse(&batch).unwrap().len(), 2);
    }

    #[test]
    fn alter_types_map_to_changes() {
        let alter =
            |rest: &str| one(&format!(r#"{{"type":"alter","tableType":"super","tableName":"st",{rest}}}"#));
        let Event::Alter { kind: TableKind::Stable, change, .. } =
            alter(r#""alterType":7,"colName":"c","colType":8,"colLength":64"#)
        else {
            panic!("no alter")
        };
        let Change::ModifyColumn(column) = change else { panic!("{change:?}") };
        assert_eq!(column.data_type, DataType::Varchar(64));
        assert!(alter(r#""alterType":1,"colName":"g","colType":4"#).needs_barrier());
        assert!(!alter(r#""alterType":9"#).needs_barrier());
        assert!(parse(r#"{"type":"alter","tableType":"super","tableName":"st","alterType":99}"#).is_err());
        let set = one(r#"{"type":"alter","tableType":"child","tableName":"a","alterType":15,"tags":[
            {"colName":"g","colValue":"11","colValueNull":false},{"colName":"h","colValueNull":true}]}"#);
        let tags = vec![("g".to_owned(), Some("11".to_owned())), ("h".to_owned(), None)];
        assert_eq!(set, Event::SetTags(vec![NewTags { table: "a".into(), tags }]));
    }

    #[test]
    fn only_neighbors_of_one_kind_and_range_are_merged() {
        let set = |tables: &[&str]| {
            Event::SetTags(
                tables.iter().map(|table| NewTags { table: (*table).into(), tags: Vec::new() }).collect(),
            )
        };
        let delete = |tables: &[&str], first: i64| {
            let of = |table: &&str| Delete {
                table: (*table).into(),
                timestamp: "ts".into(),
                first,
                last_inclusive: 9,
            };
            Event::Delete(tables.iter().map(of).collect())
        };
        let events = vec![
            set(&["a"]),
            set(&["b"]),
            delete(&["a"], 1),
            delete(&["b"], 1),
            delete(&["c"], 2),
            set(&["c"]),
        ];
        assert_eq!(merge(events), [set(&["a", "b"]), delete(&["a", "b"], 1), delete(&["c"], 2), set(&["c"])]);
    }

    #[test]
    fn a_delete_is_parsed_with_any_characters_in_its_names() {
        for (table, timestamp) in
            [("tb", "ts"), ("a ` where `ts` >= 3", "t and `x"), ("", "ts"), ("it's", "a <= b")]
        {
            let sql = format!("delete from `{table}` where `{timestamp}` >= -5 and `{timestamp}` <= 7");
            let wanted =
                Delete { table: table.into(), timestamp: timestamp.into(), first: -5, last_inclusive: 7 };
            assert_eq!(delete(&sql), Some(wanted), "{sql}");
        }
        assert_eq!(delete("delete from `t`"), None);
    }
}
