//! Applies a mapping to a message. No payload makes it fail: what cannot become a row is rejected by itself.

mod claims;
mod envelope;
mod flatten;
mod payload;
mod template;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeSet;

use ingest::messages::{Field, MESSAGE_BYTES_MAX, Point, Rejections, Series, bad_payload, check_size};
use ingest::{Datum, MESSAGE_TIME, RejectedValue, TimeRules};
use mnode::{MqttFormat, MqttMapping};
use model::mqtt::{Filter, MAPPING_OPTIONS};
use model::source::{Mapping as Definition, PayloadFormat};
use model::{Error, Result, Zone};
use row_writer::{Destination, Naming};

pub use self::claims::Claims;
use self::claims::SettledNames;
pub use self::envelope::Envelope;
pub use self::payload::{Record, decoded_bytes};
use self::template::{Missing, Piece, Scope, Template};

/// A mapping with its templates parsed.
pub struct Mapping {
    database: String,
    definition: Definition,
    /// They decide which levels of a topic name a plain value.
    filters: Vec<Filter>,
    table: Template,
    tags: Vec<(String, Template)>,
    columns: Vec<(String, Template)>,
    /// For each placeholder of `table`, the tags that hold its value.
    name_tags: Vec<Vec<String>>,
    /// Whether two records of a message can have the same table and different tags.
    has_record_tags: bool,
    updates_tags: bool,
    /// Whether a template starts at an index, or takes the whole document.
    reads_arrays: bool,
    /// The names in `columns`, which `*` must not give to another key.
    named: BTreeSet<String>,
    /// It was checked at creation, but this node may lack the time zone.
    time: Result<TimeRules>,
    settled: SettledNames,
}

/// How a mapping reads times. `zone` applies unless it names one.
pub(crate) fn time_rules(options: &[(String, String)], zone: Zone) -> Result<TimeRules> {
    let [unit, named_zone, format, _] = option_values(options);
    TimeRules::parse(unit, named_zone, format, zone)
}

/// In the order of [`MAPPING_OPTIONS`].
pub(crate) fn option_values(options: &[(String, String)]) -> [Option<&str>; MAPPING_OPTIONS.len()] {
    MAPPING_OPTIONS
        .map(|name| options.iter().find(|(given, _)| given == name).map(|(_, value)| value.as_str()))
}

/// What a mapping of the MQTT listener has in common with that of a source.
pub(crate) fn definition_of(mapping: &MqttMapping) -> Definition {
    Definition {
        stable: mapping.stable.clone(),
        table: mapping.table.clone(),
        tags: mapping.tags.clone(),
        columns: mapping.columns.clone(),
        takes_all_keys: mapping.takes_all_keys,
        format: match mapping.format {
            MqttFormat::Json => PayloadFormat::Json,
            MqttFormat::Text => PayloadFormat::Text,
            MqttFormat::Csv => PayloadFormat::Csv,
        },
    }
}

impl Mapping {
    /// Parses a mapping of the MQTT listener. `zone` is the server's.
    #[must_use]
    pub fn of_listener(mapping: &MqttMapping, zone: Zone) -> Self {
        let (filters, time) = (vec![mapping.filter.clone()], time_rules(&mapping.options, zone));
        Self::new(mapping.database.clone(), definition_of(mapping), filters, time, &mapping.options)
    }

    pub(crate) fn new(
        database: String,
        definition: Definition,
        filters: Vec<Filter>,
        time: Result<TimeRules>,
        options: &[(String, String)],
    ) -> Self {
        let parse = |all: &[(String, String)]| {
            Vec::from_iter(all.iter().map(|(name, text)| (name.clone(), Template::new(text))))
        };
        let (table, tags, columns) =
            (Template::new(&definition.table), parse(&definition.tags), parse(&definition.columns));
        let reads_arrays = table.reads_an_array()
            || tags.iter().chain(&columns).any(|(_, template)| template.reads_an_array());
        let holders = |part| {
            Vec::from_iter(tags.iter().filter(|(_, tag)| tag.holds(part)).map(|(name, _)| name.clone()))
        };
        let is_record_value = |piece: &Piece| {
            matches!(piece, Piece::Field(_)) && !table.placeholders().any(|part| part.is_same_as(piece))
        };
        let name_tags = table.placeholders().map(holders).collect();
        let has_record_tags = tags.iter().flat_map(|(_, tag)| tag.placeholders()).any(is_record_value);
        let [.., update_tags] = option_values(options);
        Self {
            name_tags,
            has_record_tags,
            updates_tags: update_tags.is_some_and(|value| value.eq_ignore_ascii_case("true")),
            table,
            tags,
            columns,
            reads_arrays,
            named: definition.columns.iter().map(|(name, _)| name.clone()).collect(),
            time,
            database,
            filters,
            settled: SettledNames::default(),
            definition,
        }
    }

    /// The super table that it writes to.
    pub fn destination(&self) -> Destination<'_> {
        Destination {
            database: &self.database,
            stable: &self.definition.stable,
            normal: None,
            adds_columns: true,
            time: self.time.as_ref().ok(),
            naming: Some(self.naming()),
        }
    }

    fn naming(&self) -> Naming<'_> {
        Naming::Mapping {
            definition: &self.definition,
            name_tags: &self.name_tags,
            updates_tags: self.updates_tags,
        }
    }

    /// The records of a payload. Each can become a row.
    pub fn parse<'a>(&self, payload: &'a [u8], rejected: &mut Rejections) -> Vec<Record<'a>> {
        match &self.time {
            Ok(_) => payload::records(self.definition.format, self.reads_arrays, payload, rejected),
            Err(error) => {
                rejected.payload(payload, error.clone());
                Vec::new()
            }
        }
    }

    /// The rows of the records that have a value. The caller passes `claims` to [`Self::settle_names`].
    pub fn series<'a>(
        &'a self,
        message: Envelope<'a>,
        records: &'a [Record<'a>],
        claims: &mut Claims,
        rejected: &mut Rejections,
    ) -> Vec<Series<'a>> {
        let (mut all, mut bytes): (Vec<Series<'a>>, _) = (Vec::new(), 0);
        for record in records {
            let mut scope = Scope { message, record, bytes: &mut bytes };
            let mut fields = self.fields(&self.columns, &mut scope, rejected);
            if self.definition.takes_all_keys {
                self.add_other_keys(&mut scope, &mut fields);
            }
            let table = match fields.iter().any(|(name, _)| name != MESSAGE_TIME) {
                true => Some(self.table_name(&mut scope, claims)),
                false => None,
            };
            let is_new =
                matches!(&table, Some(Ok(name)) if all.last().is_none_or(|last| last.table != *name));
            let reads_tags = is_new || (self.has_record_tags && matches!(table, Some(Ok(_))));
            let tags = if reads_tags { self.fields(&self.tags, &mut scope, rejected) } else { Vec::new() };
            if let Err(error) = check_size("decoded_bytes", bytes, MESSAGE_BYTES_MAX) {
                rejected.payload(&record.text(), error.about("this row and all behind it"));
                break;
            }
            let point = Point { fields, ..Point::default() };
            match (table, all.last_mut()) {
                (None, _) => {}
                (Some(Err(missing)), _) => rejected.payload(&record.text(), lacks("TABLE", &missing)),
                (Some(Ok(_)), Some(last)) if !is_new && (!reads_tags || are_same(&last.tags, &tags)) => {
                    last.points.push(point)
                }
                (Some(Ok(table)), _) => {
                    let tags = tags.into_iter().map(|(name, value)| (name, label(value))).collect();
                    all.push(Series { table, tags, points: vec![point] });
                }
            }
        }
        all
    }

    /// A template that lacks all of its values is left out. One that lacks some is rejected.
    fn fields<'a>(
        &self,
        templates: &'a [(String, Template)],
        scope: &mut Scope<'a, '_>,
        rejected: &mut Rejections,
    ) -> Vec<Field<'a>> {
        let mut fields = Vec::with_capacity(templates.len());
        for (name, template) in templates {
            match template.value(scope) {
                Ok(value) => fields.push((Cow::Borrowed(name.as_str()), value)),
                Err(missing) if !scope.is_full() && template.joins_a_value_of(scope.record) => {
                    let value =
                        RejectedValue::new(name, &scope.record.text(), lacks("the template", &missing));
                    rejected.push(&self.definition.stable, value);
                }
                Err(_) => {}
            }
        }
        fields
    }

    /// Adds what `*` stands for.
    fn add_other_keys<'a>(&'a self, scope: &mut Scope<'a, '_>, fields: &mut Vec<Field<'a>>) {
        let first = fields.len();
        match scope.record {
            Record::Json(document) => {
                let named = self.columns.iter().chain(&self.tags);
                let taken = named.filter_map(|(_, template)| payload::find(document, template.only_field()?));
                flatten::add_keys(document, taken, fields);
            }
            Record::Text(bytes) => {
                let name = flatten::topic_key(&self.filters, scope.message.topic);
                fields.extend(name.map(|name| (name.into(), payload::untyped(bytes))));
            }
            Record::Csv { .. } => {}
        }
        for (name, value) in fields.iter_mut().skip(first) {
            if self.named.contains(&**name) {
                *name = flatten::displaced(name).into();
            }
            *scope.bytes += name.len();
            scope.count(value);
        }
    }
}

fn lacks(what: &str, missing: &Missing<'_>) -> Error {
    let hint = match missing.0 {
        "key" => "send a text key with each record, for example with Java's StringSerializer",
        _ => "send that value in each message, or narrow the mapping's filter",
    };
    bad_payload(format_args!("{what} needs a value that is missing or not UTF-8: placeholder={}", missing.0))
        .hint(hint)
}

fn are_same(tags: &[Field<'_>], others: &[Field<'_>]) -> bool {
    tags.len() == others.len()
        && tags.iter().zip(others).all(|(a, b)| a.0 == b.0 && a.1.bytes() == b.1.bytes())
}

fn label(value: Datum<'_>) -> Datum<'_> {
    match value {
        Datum::Text(text) | Datum::Untyped(text) => Datum::Label(text),
        Datum::Number(text) => Datum::Label(text.into()),
        other => other,
    }
}
