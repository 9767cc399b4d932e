//! Refuses a definition that could not store its messages.

use engine::Engine;
use mnode::{Database, KafkaMapping, MqttMapping};
use model::source::{Inbound, Mapping, PayloadFormat};
use model::template::{self, Piece};
use model::{Code, Error, Result};

use crate::mapping::{definition_of, option_values, time_rules};

/// Besides headers. A produced record has no offset, and its partition is always 0.
const PRODUCER_VARIABLES: [&str; 5] = ["topic", "key", "timestamp", "partition", "clientId"];

/// Checks a mapping of the MQTT listener against its `database`, which is `None` before it is created.
///
/// # Errors
/// [`Code::MqttDefinition`].
pub fn check_listener_mapping(
    mapping: &MqttMapping,
    database: Option<&Database>,
    engine: &Engine,
) -> Result<()> {
    check(Code::MqttDefinition, Some(&definition_of(mapping)), &mapping.options, database, engine)
}

/// Checks the target and the mapping of a source against its `database`.
///
/// # Errors
/// [`Code::IntegrationConfig`].
pub fn check_source(inbound: &Inbound, database: &Database, engine: &Engine) -> Result<()> {
    check_source_database(&inbound.database)?;
    check(Code::IntegrationConfig, inbound.mapping.as_ref(), &inbound.options, Some(database), engine)
}

/// Checks a mapping for Kafka producers against its `database`.
///
/// # Errors
/// [`Code::KafkaMappingInvalid`].
pub fn check_producer_mapping(stored: &KafkaMapping, database: &Database, engine: &Engine) -> Result<()> {
    let code = Code::KafkaMappingInvalid;
    check_database(code, &stored.database)?;
    for piece in stored.mapping.iter().flat_map(pieces) {
        if let Piece::Variable(name) = piece
            && !PRODUCER_VARIABLES.contains(&name.as_str())
            && name.strip_prefix("header.").is_none_or(str::is_empty)
        {
            return Err(Error::with(code, format_args!("unknown variable ${{{name}}}")).hint(
                "use ${key}, ${timestamp}, ${header.NAME}, ${topic} or ${clientId}, or $[field] for the value",
            ));
        }
    }
    check(code, stored.mapping.as_ref(), &stored.options, Some(database), engine)
}

/// The note on the first template that probably does not mean what its author expects.
#[must_use]
pub fn template_note(templates: &[(String, String)]) -> Option<String> {
    let is_operation = |text: &str| {
        text.trim_start()
            .strip_prefix(['*', '/', '+', '-'])
            .is_some_and(|number| number.trim().parse::<f64>().is_ok())
    };
    let is_json_path =
        |piece: &Piece| matches!(piece, Piece::Field(path) if path.contains('[') || path.contains(".*"));
    templates.iter().find_map(|(name, template)| match template::parse(template).ok()?.as_slice() {
        [Piece::Field(_), Piece::Literal(rest)] if is_operation(rest) => {
            Some(format!("a template computes nothing, so {name} gets text; store the value as it is, and convert it in a view"))
        }
        pieces if pieces.iter().any(is_json_path) => {
            Some(format!("a path has no brackets or wildcards, so {name} will stay empty; write an index as in $[values.0.time]"))
        }
        _ => None,
    })
}

pub(crate) fn check_source_database(name: &str) -> Result<()> {
    check_database(Code::IntegrationConfig, name)
}

fn check_database(code: Code, name: &str) -> Result<()> {
    if !model::is_server_database(name) {
        return Ok(());
    }
    Err(Error::with(code, format_args!("{name} is a system database"))
        .hint("write to a database of your own"))
}

fn check(
    code: Code,
    mapping: Option<&Mapping>,
    options: &[(String, String)],
    database: Option<&Database>,
    engine: &Engine,
) -> Result<()> {
    time_rules(options, engine.time_zone())
        .map_err(|error| Error::with(code, error.message()).hint(error.help()))?;
    if let [.., Some(value)] = option_values(options) {
        check_update_tags(code, value, mapping)?;
    }
    let Some(mapping) = mapping else { return Ok(()) };
    check_roles(code, database, &mapping.stable, &mapping.tags, &mapping.columns)?;
    check_table(code, database, mapping)?;
    check_fields(code, mapping)
}

fn check_update_tags(code: Code, value: &str, mapping: Option<&Mapping>) -> Result<()> {
    if mapping.is_none() {
        return Err(Error::with(code, "FORMAT LINE has no updateTags")
            .hint("remove it: other tags are another series"));
    }
    if ["true", "false"].iter().any(|known| value.eq_ignore_ascii_case(known)) {
        return Ok(());
    }
    Err(Error::with(code, format_args!("invalid updateTags: value={value}")).hint("use 'true' or 'false'"))
}

/// Refuses a fixed name that no child table can have.
fn check_table(code: Code, database: Option<&Database>, mapping: &Mapping) -> Result<()> {
    let pieces = template::parse(&mapping.table).unwrap_or_default();
    let [Piece::Literal(name)] = pieces.as_slice() else { return Ok(()) };
    let owner = if *name == mapping.stable || database.is_some_and(|it| it.stables.contains_key(name)) {
        "a super table"
    } else if database.is_some_and(|it| it.check_no_view(name).is_err()) {
        "a view"
    } else {
        return Ok(());
    };
    Err(Error::with(code, format_args!("{name} is the name of {owner}"))
        .hint("TABLE names the child table that gets the rows: choose another name"))
}

/// Checks that no tag is a column of the super table, and no column is a tag.
///
/// # Errors
/// With `code`, for the first that is.
pub fn check_roles(
    code: Code,
    database: Option<&Database>,
    stable: &str,
    tags: &[(String, String)],
    columns: &[(String, String)],
) -> Result<()> {
    let refuse = |name: &str, role: &str| {
        Err(Error::with(code, format_args!("{name} is a {role} of the super table"))
            .hint("DESCRIBE lists its columns and tags"))
    };
    let schema = database.and_then(|database| database.stables.get(stable)).map(|stable| &stable.schema);
    // A super table that the store creates starts with the column `ts`.
    let is_column = |name: &str| schema.map_or(name == "ts", |schema| schema.column(name).is_some());
    if let Some((name, _)) = tags.iter().find(|(name, _)| is_column(name)) {
        return refuse(name, "column");
    }
    match columns.iter().find(|(name, _)| schema.is_some_and(|schema| schema.tag(name).is_some())) {
        Some((name, _)) => refuse(name, "tag"),
        None => Ok(()),
    }
}

/// Refuses a mapping that reads a field which its format never has, or that could store no row.
fn check_fields(code: Code, mapping: &Mapping) -> Result<()> {
    if mapping.takes_all_keys && mapping.format == PayloadFormat::Csv {
        return Err(Error::with(code, "CSV has no keys for COLUMNS (*)")
            .hint("name each column, as in COLUMNS (v = '$[0]')"));
    }
    if !mapping.takes_all_keys && mapping.columns.iter().all(|(name, _)| name == "ts") {
        return Err(Error::with(code, "COLUMNS has only ts").hint("add * or a column for a value"));
    }
    for piece in pieces(mapping) {
        let Piece::Field(path) = piece else { continue };
        let hint = match mapping.format {
            PayloadFormat::Text if path != "*" => "with FORMAT TEXT, write $[*] for the payload",
            PayloadFormat::Csv if path != "*" && path.parse::<usize>().is_err() => {
                "with FORMAT CSV, write $[0] for the first cell"
            }
            _ => continue,
        };
        return Err(Error::with(code, format_args!("unknown field $[{path}]")).hint(hint));
    }
    Ok(())
}

/// The parts of all templates.
fn pieces(mapping: &Mapping) -> impl Iterator<Item = Piece> {
    let templates = mapping.tags.iter().chain(&mapping.columns).map(|(_, text)| text).chain([&mapping.table]);
    templates.flat_map(|text| template::parse(text).unwrap_or_default())
}
