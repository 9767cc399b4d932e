//! A mapping as the form holds it, and its statement.

use gateway_http::Params;
use model::mqtt::MAPPING_OPTIONS;
use model::{Code, Error, Result, quote_text};
use query::ast::{CreateMqttMapping, MqttStatement, PayloadFormat, Statement};
use query::parser::parse;

use crate::pages::devices::statements::{self, assignments, pairs};

/// The line of the form's columns that stands for all keys.
pub(super) const ALL_KEYS: &str = "*";

/// The clauses of CREATE MQTT MAPPING. They are not validated yet.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Draft {
    pub name: String,
    pub filter: String,
    pub database: String,
    pub stable: String,
    pub table: String,
    pub tags: Vec<(String, String)>,
    pub columns: Vec<(String, String)>,
    pub takes_all_keys: bool,
    pub format: PayloadFormat,
    pub options: Vec<(String, String)>,
}

impl Draft {
    pub fn of_form(form: &Params) -> Result<Self> {
        let field = |name: &str| form.required(name).map(|text| text.trim().to_owned());
        let lines = |name: &str| form.get(name).unwrap_or_default().lines().map(str::trim);
        let format = form.parse("format", "JSON, TEXT or CSV", |name| {
            PayloadFormat::ALL.into_iter().find(|format| format.name() == name)
        })?;
        let option = |name: &str| Some((name.to_owned(), form.get(name)?.trim().to_owned()));
        let draft = Self {
            name: field("name")?,
            filter: form.required("filter")?.to_owned(),
            database: field("database")?,
            stable: field("stable")?,
            table: field("table")?,
            tags: pairs(lines("tags"), "Tags")?,
            columns: pairs(lines("columns").filter(|line| *line != ALL_KEYS), "Columns")?,
            takes_all_keys: lines("columns").any(|line| line == ALL_KEYS),
            format: format.unwrap_or_default(),
            options: MAPPING_OPTIONS.into_iter().filter_map(option).collect(),
        };
        if draft.columns.is_empty() && !draft.takes_all_keys {
            return Err(Error::with(Code::InvalidParameters, "Columns is empty")
                .hint("write * for all keys, or name = $[key] on each line"));
        }
        Ok(draft)
    }

    pub fn of_definition(definition: CreateMqttMapping) -> Self {
        let CreateMqttMapping {
            name,
            filter,
            stable,
            table,
            tags,
            columns,
            takes_all_keys,
            format,
            options,
            ..
        } = definition;
        let (filter, database, stable) =
            (filter.to_string(), stable.database.unwrap_or_default(), stable.name);
        Self { name, filter, database, stable, table, tags, columns, takes_all_keys, format, options }
    }

    /// The super table, as SQL names it.
    pub fn target(&self) -> String {
        statements::name(&[self.database.as_str(), self.stable.as_str()])
    }

    pub fn sql(&self) -> String {
        let mut columns = assignments(&self.columns);
        if self.takes_all_keys {
            columns.insert(0, ALL_KEYS.to_owned());
        }
        let mut clauses = vec![
            format!(
                "CREATE MQTT MAPPING {} FOR {}",
                statements::name(&[self.name.as_str()]),
                quote_text(&self.filter)
            ),
            format!("INTO {} TABLE {}", self.target(), quote_text(&self.table)),
        ];
        if !self.tags.is_empty() {
            clauses.push(format!("TAGS ({})", assignments(&self.tags).join(", ")));
        }
        clauses.push(format!("COLUMNS ({})", columns.join(", ")));
        if self.format != PayloadFormat::Json {
            clauses.push(format!("FORMAT {}", self.format.name()));
        }
        if !self.options.is_empty() {
            let option =
                |(name, value): &(String, String)| format!("{} = {}", quote_text(name), quote_text(value));
            clauses.push(format!("WITH ({})", Vec::from_iter(self.options.iter().map(option)).join(", ")));
        }
        clauses.join("\n  ")
    }

    /// The place of an error is in [`Self::sql`].
    pub fn definition(&self) -> Result<CreateMqttMapping> {
        if let Statement::Mqtt(statement) = parse(&self.sql())?
            && let MqttStatement::CreateMapping(create) = *statement
        {
            return Ok(create);
        }
        Err(Error::of(Code::MqttDefinition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_templates_survive_the_statement() {
        let fields = [
            ("name", "a` FOR 'x"),
            ("filter", "it's/+"),
            ("database", "select"),
            ("stable", "A.b"),
            ("table", r"t\'_${topic[1]}"),
            ("tags", "Room ` = ${topic[1]}\r\n\r\n"),
            ("columns", " * \npm2.5 = $[air.pm2\\.5]=')"),
            ("timeUnit", "s"),
            ("timeZone", ""),
        ];
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let draft = Draft::of_form(&Params::of_form(body.as_bytes()).unwrap()).unwrap();
        assert_eq!(draft.columns, [("pm2.5".to_owned(), r"$[air.pm2\.5]=')".to_owned())]);
        assert!(draft.takes_all_keys);
        assert_eq!(Draft::of_definition(draft.definition().unwrap()), draft);
    }
}
