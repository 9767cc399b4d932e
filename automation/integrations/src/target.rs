//! The INTO clauses of a source, as SQL and as the JSON member `into`.

use model::integration::SinkType;
use model::source::{Inbound, Mapping, PayloadFormat};
use model::template::{self, Piece};
use model::{Code, Error, Result, quote_name, quote_text};
use query::ast::{AlterSource, IntegrationStatement, SourceStatement, SourceTarget, Statement};
use serde_json::{Map, Value, json};

const LINE: &str = "LINE";
const KAFKA_VARIABLES: [&str; 5] = ["topic", "key", "partition", "offset", "timestamp"];

/// `current` is the session's database.
pub(crate) fn from_clauses(target: SourceTarget, current: Option<&str>) -> Result<Inbound> {
    let SourceTarget { database, mapping, options, at } = target;
    let database = database.or_else(|| current.map(str::to_owned));
    let database = database.ok_or_else(|| Error::of(Code::DatabaseNotSpecified).or_at(at.0))?;
    Ok(Inbound { database, mapping, options, ..Inbound::default() })
}

/// Whether two sources write the same rows for the same messages.
pub(crate) fn is_same(a: &Inbound, b: &Inbound) -> bool {
    (&a.database, &a.mapping, &a.options) == (&b.database, &b.mapping, &b.options)
}

/// INTO and all that follows.
pub(crate) fn to_sql(inbound: &Inbound) -> String {
    let items = |pairs: &[(String, String)], quote: fn(&str) -> String| {
        Vec::from_iter(pairs.iter().map(|(name, text)| format!("{} = {}", quote(name), quote_text(text))))
    };
    let optional = |word: &str, items: Vec<String>| {
        if items.is_empty() { String::new() } else { format!(" {word} ({})", items.join(", ")) }
    };
    let (database, with) =
        (quote_name(&inbound.database), optional("WITH", items(&inbound.options, quote_text)));
    let Some(mapping) = &inbound.mapping else {
        return format!("INTO DATABASE {database} FORMAT {LINE}{with}");
    };
    let mut columns = items(&mapping.columns, quote_name);
    columns.extend(mapping.takes_all_keys.then(|| "*".to_owned()));
    format!(
        "INTO {database}.{} TABLE {}{} COLUMNS ({}) FORMAT {}{with}",
        quote_name(&mapping.stable),
        quote_text(&mapping.table),
        optional("TAGS", items(&mapping.tags, quote_name)),
        columns.join(", "),
        mapping.format.name()
    )
}

pub(crate) fn to_json(inbound: &Inbound) -> Value {
    let templates = |pairs: &[(String, String)]| {
        Value::from_iter(pairs.iter().map(|(name, template)| json!({"name": name, "template": template})))
    };
    let options = Value::from_iter(inbound.options.iter().cloned());
    match &inbound.mapping {
        None => json!({"database": inbound.database, "format": LINE, "options": options}),
        Some(mapping) => json!({
            "database": inbound.database,
            "stable": mapping.stable,
            "table": mapping.table,
            "tags": templates(&mapping.tags),
            "columns": templates(&mapping.columns),
            "allKeys": mapping.takes_all_keys,
            "format": mapping.format.name(),
            "options": options,
        }),
    }
}

/// An unknown member is refused, because a misspelled one would change the rows.
pub(crate) fn from_json(into: Option<Value>) -> Result<Inbound> {
    let Some(Value::Object(mut members)) = into else { return Err(invalid("into", "an object is required")) };
    members.retain(|_, value| !value.is_null());
    let database = take_text(&mut members, "database")?;
    let format =
        if members.contains_key("format") { take_text(&mut members, "format")? } else { "JSON".into() };
    let mapping =
        (!format.eq_ignore_ascii_case(LINE)).then(|| take_mapping(&mut members, &format)).transpose()?;
    let options = take_options(&mut members)?;
    if let Some(key) = members.keys().next() {
        return Err(invalid(
            "into",
            &format!("format {} has no member {key:.64}", format.to_ascii_uppercase()),
        ));
    }
    check_syntax(&Inbound { database, mapping, options, ..Inbound::default() })
}

/// Applies the parser's rules for names, templates and options, so that SHOW CREATE SOURCE gives a valid statement. Nothing
/// is executed.
fn check_syntax(inbound: &Inbound) -> Result<Inbound> {
    let parsed = query::parser::parse(&format!("ALTER SOURCE s {}", to_sql(inbound)));
    let parsed = parsed.map_err(|error| error.with_place(None).about("in the member into"))?;
    if let Statement::Integration(IntegrationStatement::Source(statement)) = parsed
        && let SourceStatement::Alter { change: AlterSource::Target(target), .. } = *statement
    {
        return from_clauses(target, None);
    }
    Err(Error::internal("the clauses of a source were parsed as another statement"))
}

fn take_mapping(members: &mut Map<String, Value>, format: &str) -> Result<Mapping> {
    let format = PayloadFormat::ALL.into_iter().find(|known| known.name().eq_ignore_ascii_case(format));
    let takes_all_keys = members.remove("allKeys").map_or(Some(false), |all| all.as_bool());
    let mapping = Mapping {
        format: format.ok_or_else(|| invalid("into.format", "expected JSON, TEXT, CSV or LINE"))?,
        stable: take_text(members, "stable")?,
        table: take_text(members, "table")?,
        tags: take_templates(members, "tags")?,
        columns: take_templates(members, "columns")?,
        takes_all_keys: takes_all_keys.ok_or_else(|| invalid("into.allKeys", "expected true or false"))?,
    };
    if mapping.columns.is_empty() && !mapping.takes_all_keys {
        return Err(invalid("into.columns", "a column is required unless allKeys is true"));
    }
    Ok(mapping)
}

fn take_text(members: &mut Map<String, Value>, key: &str) -> Result<String> {
    match members.remove(key) {
        Some(Value::String(text)) if !text.is_empty() => Ok(text),
        _ => Err(invalid(&format!("into.{key}"), "a string is required")),
    }
}

fn take_templates(members: &mut Map<String, Value>, key: &str) -> Result<Vec<(String, String)>> {
    let Some(list) = members.remove(key) else { return Ok(Vec::new()) };
    let pair = |item: &Value| {
        Some((item.get("name")?.as_str()?.to_owned(), item.get("template")?.as_str()?.to_owned()))
    };
    let pairs: Option<Vec<_>> = list.as_array().and_then(|items| items.iter().map(pair).collect());
    pairs.ok_or_else(|| {
        invalid(&format!("into.{key}"), "expected an array of objects with the strings name and template")
    })
}

fn take_options(members: &mut Map<String, Value>) -> Result<Vec<(String, String)>> {
    let Some(options) = members.remove("options") else { return Ok(Vec::new()) };
    let pair = |(name, value): (&String, &Value)| Some((name.clone(), value.as_str()?.to_owned()));
    let pairs: Option<Vec<_>> = options.as_object().and_then(|options| options.iter().map(pair).collect());
    pairs.ok_or_else(|| invalid("into.options", "expected an object of strings"))
}

/// Refuses a variable that no message of this type, or of these MQTT `filters`, has.
pub(crate) fn check_variables(kind: SinkType, filters: &[String], mapping: &Mapping) -> Result<()> {
    let levels = filters.iter().map(String::as_str).map(levels_of).max().unwrap_or(usize::MAX);
    let is_known = |name: &str| match kind {
        SinkType::Kafka => {
            KAFKA_VARIABLES.contains(&name)
                || name.strip_prefix("header.").is_some_and(|name| !name.is_empty())
        }
        _ => name == "topic" || template::topic_level(name).is_some_and(|level| level < levels),
    };
    let templates = mapping.tags.iter().chain(&mapping.columns).map(|(_, text)| text).chain([&mapping.table]);
    for piece in templates.flat_map(|text| template::parse(text).unwrap_or_default()) {
        if let Piece::Variable(name) = piece
            && !is_known(&name)
        {
            let variables = match kind {
                SinkType::Kafka => {
                    "${topic}, ${key}, ${partition}, ${offset}, ${timestamp} or ${header.NAME}"
                }
                _ => "${topic} or ${topic[n]} with a level of the filters, counted from 0",
            };
            return Err(invalid("into", &format!("unknown variable ${{{name}}}"))
                .hint(format!("use {variables}, or $[field] for the payload")));
        }
    }
    Ok(())
}

/// The most levels in a topic that `filter` matches.
fn levels_of(filter: &str) -> usize {
    let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
    let filter = shared.map_or(filter, |(_group, filter)| filter);
    if filter.ends_with('#') { usize::MAX } else { filter.split('/').count() }
}

fn invalid(path: &str, problem: &str) -> Error {
    Error::with(Code::IntegrationConfig, format_args!("{path}: {problem}"))
        .hint("`tidemark manual sources` describes the target")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(key: &str, value: Value) -> Value {
        let mut into = json!({
            "database": "d",
            "stable": "a`b",
            "table": "t' \\_${topic[1]}",
            "tags": [{"name": "Z", "template": "${topic}"}],
            "columns": [{"name": "v", "template": "$[a.b]"}, {"name": "b", "template": ""}],
            "allKeys": true,
            "format": "JSON",
            "options": {"timeUnit": "s"},
        });
        into[key] = value;
        into
    }

    #[test]
    fn json_comes_back_unchanged_through_sql() {
        for into in [with("format", json!("TEXT")), json!({"database": "D", "format": "LINE", "options": {}})]
        {
            assert_eq!(to_json(&from_json(Some(into.clone())).unwrap()), into);
        }
    }

    #[test]
    fn bad_members_are_refused_without_a_place() {
        for (key, value, part) in [
            ("database", Value::Null, "into.database"),
            ("format", json!("AVRO"), "into.format"),
            ("format", json!("line"), "LINE has no member"),
            ("colums", json!([]), "no member colums"),
            ("tags", json!({"a": "b"}), "into.tags"),
            ("tags", json!([{"name": "v", "template": "x"}]), "v is given twice"),
            ("table", json!("${topic"), "not closed"),
            ("options", json!({"precision": "s"}), "unknown option"),
        ] {
            let error = from_json(Some(with(key, value))).unwrap_err();
            assert!(error.message().contains(part) && error.place().is_none(), "{part}: {error}");
        }
    }

    #[test]
    fn each_type_has_its_own_variables() {
        let filters = ["a", "$share/g/a/+/c"].map(String::from);
        for (table, of_mqtt, of_kafka) in [
            ("${topic}", true, true),
            ("${topic[2]}", true, false),
            ("${topic[3]}", false, false),
            ("${key}${partition}${offset}${timestamp}${header.a.b}", false, true),
            ("${clientId}", false, false),
            ("${header.}", false, false),
        ] {
            let mapping = Mapping { table: table.into(), ..Mapping::default() };
            let is_valid = SinkType::SOURCES.map(|kind| check_variables(kind, &filters, &mapping).is_ok());
            assert_eq!(is_valid, [of_mqtt, of_kafka], "{table}");
        }
    }
}
