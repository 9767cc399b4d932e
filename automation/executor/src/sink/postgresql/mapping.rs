//! Decides which value of a message goes into which column.

use model::{Precision, Result, Value};

use super::copy_text::column_type;
use crate::item::{Content, Item, MqttMessage, Row};
use crate::template::{Piece, Renderer, Scope, Template};

/// `${ts}`, the message's timestamp.
pub(super) const TIME_VARIABLE: &str = "ts";
const TABLE_COLUMN: &str = "tbname";

/// One `columns.NAME` key.
#[derive(Clone)]
pub(super) struct MappedColumn {
    pub(super) name: String,
    pub(super) template: Template,
}

/// One value of a row.
pub(super) struct Cell<'a> {
    pub(super) column: &'a str,
    pub(super) value: Value,
    pub(super) precision: Precision,
    /// The column's type if the sink adds it.
    pub(super) column_type: &'static str,
    /// Whether it is left out if the table has no such column.
    pub(super) is_optional: bool,
}

pub(super) struct Mapping {
    /// Empty for the default mapping.
    pub(super) columns: Vec<MappedColumn>,
    pub(super) renderer: Renderer,
    /// `createTable`
    pub(super) adds_columns: bool,
}

impl Mapping {
    /// Replaces `cells` with those of `item`.
    pub(super) fn cells<'a>(&'a self, item: &'a Item, cells: &mut Vec<Cell<'a>>) -> Result<()> {
        cells.clear();
        if !self.columns.is_empty() {
            let scope = self.renderer.scope(Some(item));
            for column in &self.columns {
                cells.extend(column.cell(item, &scope)?);
            }
        } else if let Some(message) = item.mqtt() {
            cells.extend(mqtt_cells(item, &message));
        } else if let Content::Row(row) = item.content() {
            let columns = row.columns();
            cells.extend(
                columns.iter().enumerate().map(|(index, column)| Cell::of_row(&column.name, row, index)),
            );
            if let Some(table) =
                item.table().filter(|_| columns.iter().all(|column| column.name != TABLE_COLUMN))
            {
                cells.push(Cell::text(TABLE_COLUMN, table).optional());
            }
        }
        Ok(())
    }
}

impl MappedColumn {
    /// A placeholder that stands alone keeps its value's type. If it is missing and that is allowed, there is no cell.
    fn cell<'a>(&'a self, item: &Item, scope: &Scope<'_>) -> Result<Option<Cell<'a>>> {
        let name = self.name.as_str();
        let render = || scope.render(&format_args!("columns.{name}"), &self.template);
        let [piece] = self.template.pieces() else { return Ok(Some(Cell::text(name, render()?))) };
        let typed = match (piece, item.content()) {
            (Piece::Variable(variable), _) if variable == TIME_VARIABLE => Some(Cell::time(name, item)),
            (Piece::Field(path), Content::Mqtt(message)) if path == "*" => {
                Some(Cell::payload(name, &message))
            }
            (Piece::Field(path), _) if path == "*" => Some(Cell::new(name, Value::Text(render()?), "jsonb")),
            (Piece::Field(path), Content::Row(row)) => {
                let index = row.columns().iter().position(|column| column.name == *path);
                index.map(|index| Cell::of_row(name, row, index))
            }
            _ => None,
        };
        match typed.or_else(|| scope.value(piece).map(|text| Cell::text(name, text))) {
            Some(cell) => Ok(Some(cell)),
            None => render().map(|_| None),
        }
    }
}

impl<'a> Cell<'a> {
    const fn new(column: &'a str, value: Value, column_type: &'static str) -> Self {
        Self { column, value, precision: Precision::Ms, column_type, is_optional: false }
    }

    fn text(column: &'a str, text: impl Into<String>) -> Self {
        Self::new(column, Value::Text(text.into()), "text")
    }

    fn time(column: &'a str, item: &Item) -> Self {
        Self {
            precision: item.precision(),
            ..Self::new(column, Value::Timestamp(item.timestamp()), "timestamptz")
        }
    }

    fn payload(column: &'a str, message: &MqttMessage<'_>) -> Self {
        Self::new(column, Value::Bytes(message.payload.to_vec()), "bytea")
    }

    fn of_row(column: &'a str, row: Row<'_>, index: usize) -> Self {
        let Some(source) = row.columns().get(index) else { return Self::new(column, Value::Null, "text") };
        let column_type = column_type(source.data_type, source.precision);
        Self { precision: source.precision, ..Self::new(column, row.value(index), column_type) }
    }

    fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }
}

fn mqtt_cells(item: &Item, message: &MqttMessage<'_>) -> [Cell<'static>; 7] {
    let user = message.properties().user;
    let props = (!user.is_empty()).then(|| serde_json::Value::from_iter(user).to_string());
    [
        Cell::time("ts", item).optional(),
        Cell::text("topic", message.topic).optional(),
        Cell::payload("payload", message),
        Cell::new("qos", Value::UInt(message.qos.into()), "smallint").optional(),
        Cell::new("retain", Value::Bool(message.retain), "boolean").optional(),
        Cell::text("client_id", message.client_id).optional(),
        Cell::new("props", props.map_or(Value::Null, Value::Text), "jsonb").optional(),
    ]
}
