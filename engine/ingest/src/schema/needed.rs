//! A stored schema with the changes that values have asked for, and their undo log.

use std::borrow::Cow;
use std::sync::Arc;

use hashbrown::HashMap;
use model::limits::{self, COLUMNS_MAX, ROW_BYTES_MAX, TAG_BYTES_MAX, TAGS_MAX};
use model::{
    Code, ColumnDef, DataType, Error, NCHAR_CHARS_MAX, NCHAR_TAG_CHARS_MAX, Result, StableInfo, TableSchema,
    VARCHAR_BYTES_MAX, VARCHAR_TAG_BYTES_MAX,
};

use super::cache::{NameIndex, Obstacle, SchemaCache};
use super::errors::Subject;
use crate::names::{MESSAGE_TIME, POINT_TIME, Role};

/// An estimate of the memory of a column, apart from its name.
const COLUMN_BYTES: usize = 128;
/// By role. A row holds at least its timestamp.
const HELD_AT_START: [usize; 2] = [size_of::<i64>(), 0];

/// Which kind of writer creates the table. Each has its own released name of the timestamp, and widths of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Line protocol, OpenTSDB and Prometheus.
    Points,
    /// MQTT and rule chains.
    Messages,
}

/// How a schema may change.
#[derive(Clone, Copy, Debug)]
pub struct SchemaRules {
    /// The kind of writer.
    pub style: Style,
    /// Whether a stored table may get new columns and other column types. Tags and greater lengths need no permission.
    pub auto_columns: bool,
    /// The time at which the values arrived.
    pub now_ns: i64,
}

/// The columns and tags that the values of one table need.
///
/// A position is an index into the columns or the tags of [`Self::schema`]. Values are admitted point by point, and
/// [`Self::commit`] or [`Self::roll_back`] ends each point. Until a value needs a change, nothing is copied.
#[derive(Debug)]
pub struct NeededSchema {
    /// Empty if `stored` has the name.
    new_name: String,
    pub(super) stored: Option<Arc<StableInfo>>,
    pub(super) schema: Arc<TableSchema>,
    pub(super) rules: SchemaRules,
    /// Whether text is read as a number or BOOL for a tag of that type.
    pub(crate) reads_number_tags: bool,
    pub(super) cache: Arc<SchemaCache>,
    /// The names of a wide stored schema, once a guess has missed.
    pub(super) index: Option<Arc<NameIndex>>,
    pub(super) added: HashMap<String, (Role, usize)>,
    /// By column: whether it was given an integer beyond 2^53.
    has_large_integers: Vec<bool>,
    /// By role: the bytes that the current point holds.
    pub(super) held: [usize; 2],
    /// What the current point has done.
    undo: Vec<Undo>,
    changes: usize,
    bytes: usize,
}

#[derive(Debug)]
enum Undo {
    Added(Role),
    Changed { role: Role, position: usize, before: DataType },
    LargeInteger { position: usize },
}

/// Where the values of a name go.
pub(super) enum Place<'a> {
    At(usize),
    /// To a new column with this stored name.
    Missing(Cow<'a, str>),
}

/// What a converted value asks of its column.
pub(super) struct Demand {
    pub data_type: DataType,
    pub bytes: usize,
    pub is_large_integer: bool,
    pub is_null: bool,
}

impl NeededSchema {
    /// For the table `stored`, or for a new super table `name`. A normal table is a super table without tags.
    #[must_use]
    pub fn new(
        name: &str,
        stored: Option<Arc<StableInfo>>,
        rules: SchemaRules,
        cache: Arc<SchemaCache>,
    ) -> Self {
        let mut added = HashMap::new();
        let (new_name, schema) = match &stored {
            Some(stored) => (String::new(), Arc::clone(&stored.schema)),
            None => {
                let time = if rules.style == Style::Points { POINT_TIME } else { MESSAGE_TIME };
                added.insert(time.to_owned(), (Role::Field, 0));
                let columns = vec![(time.to_owned(), DataType::Timestamp)];
                (name.to_owned(), Arc::new(TableSchema::new(columns, Vec::new())))
            }
        };
        Self {
            bytes: new_name.len(),
            new_name,
            stored,
            schema,
            rules,
            reads_number_tags: false,
            cache,
            index: None,
            added,
            has_large_integers: Vec::new(),
            held: HELD_AT_START,
            undo: Vec::new(),
            changes: 0,
        }
    }

    /// The name of the table.
    #[must_use]
    pub fn name(&self) -> &str {
        self.stored.as_ref().map_or(&self.new_name, |stored| &stored.name)
    }

    /// The table that the values are checked against, if it exists.
    #[must_use]
    pub const fn stored(&self) -> Option<&Arc<StableInfo>> {
        self.stored.as_ref()
    }

    /// Whether the table is a normal table.
    #[must_use]
    pub fn is_normal(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.schema.tags.is_empty())
    }

    /// The stored columns and tags, followed by the new ones. Those have no id yet.
    #[must_use]
    pub fn schema(&self) -> &TableSchema {
        &self.schema
    }

    /// Whether the table must be created or changed before it takes the values.
    #[must_use]
    pub const fn is_changed(&self) -> bool {
        self.changes > 0
    }

    /// An estimate of the heap memory that it holds.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes + self.has_large_integers.len()
    }

    /// Keeps what the current point has changed, and starts the next.
    #[inline]
    pub fn commit(&mut self) {
        self.held = HELD_AT_START;
        if !self.undo.is_empty() {
            self.commit_changes();
        }
    }

    fn commit_changes(&mut self) {
        for undo in self.undo.drain(..) {
            // Other writers must not widen the column while this row is on its way, where no scan finds it.
            if let (Undo::LargeInteger { position }, Some(stored)) = (undo, &self.stored)
                && let Some(column) = stored.schema.columns.get(position)
            {
                self.cache.expect_large_integer(stored.uid, column, self.rules.now_ns);
            }
        }
    }

    /// Reverts what the current point has changed, and starts the next.
    pub fn roll_back(&mut self) {
        self.held = HELD_AT_START;
        while let Some(undo) = self.undo.pop() {
            match undo {
                Undo::Added(role) => {
                    if let Some(column) = self.list_mut(role).pop() {
                        self.added.remove(&column.name);
                        self.bytes -= added_bytes(&column.name);
                    }
                    self.changes -= 1;
                }
                Undo::Changed { role, position, before } => {
                    self.list_mut(role)[position].data_type = before;
                    self.changes -= 1;
                }
                Undo::LargeInteger { position } => self.has_large_integers[position] = false,
            }
        }
    }

    #[inline]
    pub(super) fn has_large_integers(&self, position: usize) -> bool {
        self.has_large_integers.get(position) == Some(&true)
    }

    /// Whether columns may be added and given other types. A new table takes every key of its first message.
    pub(super) const fn changes_columns(&self) -> bool {
        self.rules.auto_columns || self.stored.is_none()
    }

    /// Makes room for a value that was written as `name`, and returns its position. An error changes nothing.
    #[inline]
    pub(super) fn make_room(
        &mut self,
        role: Role,
        name: &str,
        place: Place<'_>,
        demand: &Demand,
    ) -> Result<usize> {
        let held = self.held[role as usize] + demand.bytes;
        if held > held_max(role) {
            check_length(role, name, demand.data_type)?;
            let checked =
                if role == Role::Tag { limits::check_tag_bytes(held) } else { limits::check_row_bytes(held) };
            checked.map_err(|error| error.about(format_args!("key={name}")))?;
        }
        let position = match place {
            Place::At(position) => {
                let column = &role.of(&self.schema)[position];
                if demand.is_null && column.is_key {
                    return Err(Error::with(Code::KeyNull, name));
                }
                if column.data_type != demand.data_type {
                    self.change(role, name, position, demand.data_type)?;
                }
                position
            }
            Place::Missing(stored_name) => self.add(role, &stored_name, demand.data_type)?,
        };
        self.held[role as usize] = held;
        if demand.is_large_integer && role == Role::Field && !self.has_large_integers(position) {
            self.has_large_integers.resize(self.has_large_integers.len().max(position + 1), false);
            self.has_large_integers[position] = true;
            self.undo.push(Undo::LargeInteger { position });
        }
        Ok(position)
    }

    fn add(&mut self, role: Role, name: &str, data_type: DataType) -> Result<usize> {
        limits::check_column_name(name)?;
        check_length(role, name, data_type)?;
        let position = role.of(&self.schema).len();
        let (what, count_max, too_many) = match role {
            Role::Field => ("column", COLUMNS_MAX, Code::TooManyColumns),
            Role::Tag => ("tag", TAGS_MAX, Code::TagCount),
        };
        if position >= count_max {
            let detail = format!("{what}s={} {what}s_max={count_max} {what}={name}", position + 1);
            return Err(Error::with(too_many, detail));
        }
        let has_json_tag = self.schema.tags.first().is_some_and(|tag| tag.data_type == DataType::Json);
        if role == Role::Tag && (has_json_tag || self.is_normal()) {
            let text = format!("a normal table, or one with a JSON tag, cannot get a tag: tag={name}");
            return Err(Error::text(Code::InvalidAlter, text).hint("write to a super table with plain tags"));
        }
        let column = ColumnDef::tag(self.schema.next_column_id, name, data_type);
        self.list_mut(role).push(column);
        self.added.insert(name.to_owned(), (role, position));
        self.bytes += added_bytes(name);
        self.changes += 1;
        self.undo.push(Undo::Added(role));
        Ok(position)
    }

    fn change(&mut self, role: Role, name: &str, position: usize, to: DataType) -> Result<()> {
        check_length(role, name, to)?;
        if let Some(obstacle) = self.obstacle(role, position, to) {
            return Err(self.subject(role, name, &Place::At(position), to).cannot_widen(to, &obstacle));
        }
        let before = std::mem::replace(&mut self.list_mut(role)[position].data_type, to);
        self.changes += 1;
        self.undo.push(Undo::Changed { role, position, before });
        Ok(())
    }

    /// What keeps a column from getting the greater length or the wider type `to`.
    fn obstacle(&self, role: Role, position: usize, to: DataType) -> Option<Obstacle> {
        if !to.has_length() {
            if role == Role::Tag {
                return Some(Obstacle::Tag);
            } else if to == DataType::Double && self.has_large_integers(position) {
                return Some(Obstacle::LargeIntegers);
            }
        }
        let stored = self.stored.as_ref()?;
        let column = role.of(&stored.schema).get(position)?;
        match to {
            _ if column.is_key => Some(Obstacle::Key),
            DataType::Geometry(_) => Some(Obstacle::Geometry),
            _ if to.has_length() => None,
            _ if !self.rules.auto_columns => Some(Obstacle::AutoColumnsOff),
            _ => self.cache.obstacle(stored.uid, column, self.rules.now_ns),
        }
    }

    /// The column at `place`, for an error. A missing one would have the type `new`.
    pub(super) fn subject<'a>(
        &'a self,
        role: Role,
        name: &'a str,
        place: &Place<'_>,
        new: DataType,
    ) -> Subject<'a> {
        let (column, is_stored) = match *place {
            Place::At(position) => (
                role.of(&self.schema).get(position),
                self.stored.as_ref().is_some_and(|stored| position < role.of(&stored.schema).len()),
            ),
            Place::Missing(_) => (None, false),
        };
        Subject {
            table: self.name(),
            is_normal: self.is_normal(),
            name,
            stored_name: column.map_or(name, |column| &column.name),
            data_type: column.map_or(new, |column| column.data_type),
            is_stored,
            is_alterable: role == Role::Field && column.is_some_and(|column| !column.is_key),
        }
    }

    fn list_mut(&mut self, role: Role) -> &mut Vec<ColumnDef> {
        if self.stored.as_ref().is_some_and(|stored| Arc::ptr_eq(&stored.schema, &self.schema)) {
            let copied = self.schema.columns.iter().chain(&self.schema.tags);
            self.bytes += copied.map(|column| size_of::<ColumnDef>() + column.name.len()).sum::<usize>();
        }
        let schema = Arc::make_mut(&mut self.schema);
        if role == Role::Tag { &mut schema.tags } else { &mut schema.columns }
    }
}

/// The most bytes that the fields, or the tags, of a point may hold.
#[inline]
pub(super) const fn held_max(role: Role) -> usize {
    match role {
        Role::Field => ROW_BYTES_MAX,
        Role::Tag => TAG_BYTES_MAX,
    }
}

/// The greatest length of a column or tag of this type.
pub(super) const fn length_max(role: Role, data_type: DataType) -> u16 {
    match (role, data_type) {
        (Role::Field, DataType::NChar(_)) => NCHAR_CHARS_MAX,
        (Role::Field, _) => VARCHAR_BYTES_MAX,
        (Role::Tag, DataType::NChar(_)) => NCHAR_TAG_CHARS_MAX,
        (Role::Tag, _) => VARCHAR_TAG_BYTES_MAX,
    }
}

fn check_length(role: Role, name: &str, data_type: DataType) -> Result<()> {
    let max = length_max(role, data_type);
    if !data_type.has_length() || data_type.length() <= max {
        return Ok(());
    }
    let unit = if matches!(data_type, DataType::NChar(_)) { "characters" } else { "bytes" };
    Err(Error::with(Code::ValueTooLong, name)
        .hint(format!("shorten it: {} holds {max} {unit}", data_type.name())))
}

const fn added_bytes(name: &str) -> usize {
    COLUMN_BYTES + 2 * name.len()
}
