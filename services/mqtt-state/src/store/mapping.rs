//! Applies the templates of a mapping to a message.

use std::sync::Arc;

use csv::{ReaderBuilder, StringRecord};
use ingest::{
    Datum, Destination, MESSAGE_BYTES_MAX, MESSAGE_ROWS_MAX, Point, Series, bad_payload, check_size, json,
};
use mnode::{MqttFormat, MqttMapping};
use model::mqtt::Message;
use model::template::{self, Piece};
use model::{Error, Result};
use serde_json::Value as Json;

/// A mapping with its templates parsed.
pub(super) struct Mapping {
    definition: Arc<MqttMapping>,
    table: Vec<Piece>,
    tags: Vec<(String, Vec<Piece>)>,
    columns: Vec<(String, Vec<Piece>)>,
}

/// The records of a payload. Each becomes a row.
pub(super) struct Payload<'a>(Vec<Record<'a>>);

enum Record<'a> {
    Json(Json),
    Text(&'a [u8]),
    Csv { line: &'a str, cells: StringRecord },
}

impl Mapping {
    pub fn new(definition: Arc<MqttMapping>) -> Self {
        // The templates were validated at creation.
        let parse = |text: &str| template::parse(text).unwrap_or_default();
        let named =
            |all: &[(String, String)]| all.iter().map(|(name, text)| (name.clone(), parse(text))).collect();
        let (tags, columns) = (named(&definition.tags), named(&definition.columns));
        Self { table: parse(&definition.table), tags, columns, definition }
    }

    pub fn destination(&self) -> Destination<'_> {
        Destination {
            database: &self.definition.database,
            stable: &self.definition.stable,
            normal: None,
            adds_columns: true,
        }
    }

    pub fn parse<'a>(&self, payload: &'a [u8]) -> Result<Payload<'a>> {
        let records = match self.definition.format {
            MqttFormat::Json => match json::parse(payload)? {
                Json::Array(items) if items.iter().all(Json::is_object) => {
                    items.into_iter().map(Record::Json).collect()
                }
                document => vec![Record::Json(document)],
            },
            MqttFormat::Text => vec![Record::Text(payload)],
            MqttFormat::Csv => csv_records(payload)?,
        };
        check_size("rows", records.len(), MESSAGE_ROWS_MAX)?;
        Ok(Payload(records))
    }

    pub fn series<'a>(&'a self, message: &'a Message, payload: &'a Payload<'a>) -> Result<Vec<Series<'a>>> {
        let (mut all, mut bytes): (Vec<Series<'a>>, _) = (Vec::new(), 0);
        for record in &payload.0 {
            let mut scope = Scope { message, record, bytes: &mut bytes };
            let table = scope.join(&self.table)?;
            let mut point = Point::default();
            for (name, pieces) in &self.columns {
                point.fields.extend(scope.value(pieces)?.map(|value| (name.as_str(), value)));
            }
            if point.fields.iter().all(|(name, _)| *name == "ts") {
                let name = &self.definition.name;
                return Err(bad_payload(format_args!(
                    "no column of the mapping has a value: mapping={name}"
                )));
            }
            match all.last_mut().filter(|last| last.table == table) {
                Some(last) => last.points.push(point),
                None => {
                    let mut tags = Vec::with_capacity(self.tags.len());
                    for (name, pieces) in &self.tags {
                        tags.extend(scope.value(pieces)?.map(|value| (name.as_str(), label(value))));
                    }
                    all.push(Series { table: table.into(), tags, points: vec![point] });
                }
            }
        }
        Ok(all)
    }
}

fn label(value: Datum<'_>) -> Datum<'_> {
    match value {
        Datum::Text(text) | Datum::Untyped(text) => Datum::Label(text),
        Datum::Number(text) => Datum::Label(text.into()),
        other => other,
    }
}

/// The values of the placeholders for one record.
struct Scope<'a, 'b> {
    message: &'a Message,
    record: &'a Record<'a>,
    /// The size of all values of the message so far.
    bytes: &'b mut usize,
}

impl<'a> Scope<'a, '_> {
    /// A template that is one placeholder keeps the value's type, and is NULL if the value is missing.
    fn value(&mut self, pieces: &'a [Piece]) -> Result<Option<Datum<'a>>> {
        match pieces {
            [only] => self.piece(only),
            _ => Ok(Some(Datum::Untyped(self.join(pieces)?.into()))),
        }
    }

    fn join(&mut self, pieces: &'a [Piece]) -> Result<String> {
        let mut joined = String::new();
        for piece in pieces {
            let value = self.piece(piece)?;
            let (Piece::Literal(name) | Piece::Variable(name) | Piece::Field(name)) = piece;
            let missing =
                || bad_payload(format_args!("a placeholder is missing or not UTF-8: placeholder={name}"));
            joined.push_str(value.as_ref().and_then(Datum::text).ok_or_else(missing)?);
        }
        Ok(joined)
    }

    fn piece(&mut self, piece: &'a Piece) -> Result<Option<Datum<'a>>> {
        let value = match piece {
            Piece::Literal(text) => Some(Datum::Untyped(text.into())),
            Piece::Variable(name) => self.variable(name),
            Piece::Field(path) => self.record.field(path),
        };
        *self.bytes += size_of::<Datum<'_>>() + value.as_ref().and_then(Datum::text).map_or(0, str::len);
        check_size("decoded_bytes", *self.bytes, MESSAGE_BYTES_MAX).map(|()| value)
    }

    /// Topics and client ids are names, so their columns are text even if the first one looks like a number.
    fn variable(&self, name: &str) -> Option<Datum<'a>> {
        let text = match name {
            "topic" => &self.message.topic,
            "clientId" => &*self.message.client_id,
            _ => self.message.topic.split('/').nth(template::topic_level(name)?)?,
        };
        Some(Datum::Label(text.into()))
    }
}

impl Record<'_> {
    fn field(&self, path: &str) -> Option<Datum<'_>> {
        match (self, path) {
            (Self::Json(document), "*") => Datum::of_json(document),
            (Self::Json(document), _) => {
                let nested = || {
                    path.split('.').try_fold(document, |value, key| match value {
                        Json::Array(items) => items.get(key.parse::<usize>().ok()?),
                        _ => value.get(key),
                    })
                };
                // A key may contain dots.
                Datum::of_json(document.get(path).or_else(nested)?)
            }
            (Self::Text(bytes), "*") => {
                Some(str::from_utf8(bytes).map_or(Datum::Bytes(bytes), |text| Datum::Untyped(text.into())))
            }
            (Self::Text(_), _) => None,
            (Self::Csv { line, .. }, "*") => Some(Datum::Untyped((*line).into())),
            (Self::Csv { cells, .. }, _) => {
                let cell = cells.get(path.parse::<usize>().ok()?).filter(|cell| !cell.is_empty())?;
                Some(Datum::Untyped(cell.into()))
            }
        }
    }
}

/// Splits a payload into records by RFC 4180. Empty lines are skipped.
fn csv_records(payload: &[u8]) -> Result<Vec<Record<'_>>> {
    let text = str::from_utf8(payload).map_err(|_| bad_payload("CSV is not UTF-8"))?;
    let text = text.trim_start_matches('\u{feff}');
    let mut reader = ReaderBuilder::new().has_headers(false).flexible(true).from_reader(text.as_bytes());
    let (mut records, mut cells, mut start) = (Vec::new(), StringRecord::new(), 0);
    while reader.read_record(&mut cells).map_err(Error::internal)? {
        let number = records.len() + 1;
        // Checked here, because a record takes far more memory than a short line.
        check_size("rows", number, MESSAGE_ROWS_MAX)?;
        let end = usize::try_from(reader.position().byte()).map_err(Error::internal)?;
        let line = text.get(start..end).unwrap_or_default().trim_matches(['\r', '\n']);
        if !is_well_quoted(line, &cells) {
            return Err(bad_payload(format_args!("misplaced quote in CSV: record={number}")));
        }
        records.push(Record::Csv { line, cells: cells.iter().collect() });
        start = end;
    }
    Ok(records)
}

/// Whether `line` spells `cells`. The reader also accepts an unclosed quote, and text after a closing quote.
fn is_well_quoted(line: &str, cells: &StringRecord) -> bool {
    let rest = cells.iter().try_fold(line, |rest, cell| {
        let after = match rest.strip_prefix('"') {
            Some(quoted) => quoted.strip_prefix(&cell.replace('"', "\"\""))?.strip_prefix('"')?,
            None => rest.strip_prefix(cell)?,
        };
        Some(after.strip_prefix(',').unwrap_or(after))
    });
    rest == Some("")
}
