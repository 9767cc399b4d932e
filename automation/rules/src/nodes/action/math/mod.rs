//! `math function`: computes a number from values of the message and of the originator's table.

mod expression;
mod operation;

use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use model::Result;
use model::fields::Fields;
use model::rules::{Call, Message, Scope};
use serde_json::Value;

use self::expression::Expression;
use self::operation::Operation;
use crate::json_number;
use crate::nodes::common::config::{Part, SCOPES, flag, text_or};
use crate::nodes::common::data::{self, DIGITS_MAX, failed};
use crate::nodes::common::states::States;
use crate::nodes::common::storage;
use crate::{Context, Node, Output, Setup, Template};

const ARGUMENTS_MAX: usize = 16;

/// All math nodes share the locks, because two of them may update the same stored value.
static LOCKS: LazyLock<States<()>> = LazyLock::new(States::default);

struct Math {
    expression: Expression,
    arguments: Vec<Argument>,
    result: Place,
    /// Where the message gets the result.
    parts: Vec<Part>,
    /// With 0, the result is truncated to an integer.
    digits: u32,
}

struct Argument {
    name: String,
    place: Place,
    default: Option<f64>,
}

/// Where a value is read or written.
struct Place {
    kind: Kind,
    key: Template,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Constant,
    Message(Part),
    Attribute(Scope),
    Column,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let arguments = read_arguments(config)?;
    let operation = config.choice("operation", operation::OPERATIONS)?.flatten();
    let custom = text_or(config, "customFunction", "(x - 32) / 1.8")?;
    let expression = match operation {
        Some(operation) if operation.arity() == arguments.len() => Expression::of_operation(operation),
        Some(operation) => {
            return Err(config
                .invalid("arguments", format_args!("must have {} for this operation", operation.arity())));
        }
        None => {
            let names = Vec::from_iter(arguments.iter().map(|argument| argument.name.as_str()));
            Expression::parse(&custom, &names).map_err(|problem| config.invalid("customFunction", problem))?
        }
    };
    config.object("result", |fields| {
        let result = Place::read(fields)?;
        let added = [
            (Part::Data, flag(fields, "addToBody", false)?),
            (Part::Metadata, flag(fields, "addToMetadata", false)?),
        ];
        let parts = match result.kind {
            Kind::Constant => return Err(fields.invalid("type", "cannot be CONSTANT")),
            Kind::Message(part) => vec![part],
            _ => added.into_iter().filter_map(|(part, is_added)| is_added.then_some(part)).collect(),
        };
        let digits = fields.integer("resultValuePrecision", 0..=DIGITS_MAX)?.unwrap_or(2);
        let digits = if matches!(operation, Some(Operation::Whole(_))) { 0 } else { digits };
        Ok(Box::new(Math { expression, arguments, result, parts, digits }) as Box<dyn Node>)
    })
}

fn read_arguments(config: &mut Fields) -> Result<Vec<Argument>> {
    let mut arguments: Vec<Argument> = Vec::new();
    config.objects("arguments", |fields| {
        let name = fields.text("name")?.unwrap_or_default();
        if !name.is_empty() && arguments.iter().any(|earlier| earlier.name == name) {
            return Err(fields.invalid("name", "is the name of an earlier argument"));
        }
        if arguments.len() == ARGUMENTS_MAX {
            return Err(fields.invalid("key", format_args!("exceeds the limit of {ARGUMENTS_MAX} arguments")));
        }
        arguments.push(Argument {
            name,
            place: Place::read(fields)?,
            default: fields.number("defaultValue")?,
        });
        Ok(())
    })?;
    Ok(arguments)
}

impl Place {
    fn read(fields: &mut Fields) -> Result<Self> {
        let scope = fields.choice("attributeScope", &SCOPES)?.unwrap_or(Scope::Server);
        let kinds = [
            ("MESSAGE_BODY", Kind::Message(Part::Data)),
            ("MESSAGE_METADATA", Kind::Message(Part::Metadata)),
            ("ATTRIBUTE", Kind::Attribute(scope)),
            ("TIME_SERIES", Kind::Column),
            ("CONSTANT", Kind::Constant),
        ];
        let kind = fields.choice("type", &kinds)?.unwrap_or(Kind::Message(Part::Data));
        let key = fields.scalar_text("key")?.filter(|key| !key.is_empty());
        let key = key.ok_or_else(|| fields.invalid("key", "is required"))?;
        if kind == Kind::Constant && json_number::parse(&key.as_str().into()).is_none() {
            return Err(fields.invalid("key", "must be a number if the type is CONSTANT"));
        }
        Ok(Self { kind, key: Template::of_field(fields, "key", &key)? })
    }

    const fn is_stored(&self) -> bool {
        matches!(self.kind, Kind::Attribute(_) | Kind::Column)
    }
}

#[async_trait]
impl Node for Math {
    async fn process(&self, mut message: Message, cx: &Context<'_>) -> Result<Output> {
        let uses_table =
            self.result.is_stored() || self.arguments.iter().any(|argument| argument.place.is_stored());
        let _lock = if uses_table { Some(LOCKS.lock(&message.originator).await) } else { None };
        let exact = self.expression.evaluate(&self.values(&message, cx).await?).map_err(failed)?;
        let value = match self.digits {
            0 => data::shortest(exact.trunc()),
            digits => data::round(exact, digits).into(),
        };
        let (key, originator) = (self.result.key.render(&message)?, Arc::clone(&message.originator));
        // This may fail, so it comes before the write.
        for part in &self.parts {
            message = data::add(message, *part, vec![(key.clone(), value.clone())])?;
        }
        match self.result.kind {
            Kind::Attribute(scope) => storage::save_attribute(cx, &originator, scope, &key, value).await?,
            Kind::Column => {
                let data = Value::from_iter([(key, exact)]).to_string().into();
                cx.call(Call::SaveTelemetry { originator, ts_ns: Some(message.event_ns()), data }).await?;
            }
            Kind::Constant | Kind::Message(_) => {}
        }
        Ok(Output::success(message))
    }
}

impl Math {
    async fn values(&self, message: &Message, cx: &Context<'_>) -> Result<Vec<f64>> {
        let keys = self.arguments.iter().map(|argument| argument.place.key.render(message));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        let kinds = || self.arguments.iter().map(|argument| argument.place.kind);
        let needs_data = kinds().any(|kind| kind == Kind::Message(Part::Data));
        let members = if needs_data { data::object(message)? } else { serde_json::Map::new() };
        let needs_tags = kinds().any(|kind| matches!(kind, Kind::Attribute(_)));
        let device = if needs_tags { storage::device(cx, &message.originator).await? } else { None };
        let columns = kinds().zip(&keys).filter(|(kind, _)| *kind == Kind::Column);
        let columns = Vec::from_iter(columns.map(|(_, key)| key.clone()));
        let points = storage::latest(cx, &message.originator, &columns).await?;

        let value = |(argument, key): (&Argument, &String)| {
            let value = match argument.place.kind {
                Kind::Constant => Some(key.as_str().into()),
                Kind::Message(Part::Data) => members.get(key).cloned(),
                Kind::Message(Part::Metadata) => message.metadata.get(key).map(Value::from),
                Kind::Attribute(scope) => storage::attribute(device.as_deref(), scope, key)?,
                Kind::Column => {
                    let point = points.iter().find(|point| point.key == *key);
                    point.map(|point| storage::stored_value(&point.value)).transpose()?
                }
            };
            let is_blank =
                |value: &Value| value.is_null() || value.as_str().is_some_and(|text| text.trim().is_empty());
            match value.filter(|value| !is_blank(value)) {
                Some(value) => json_number::parse(&value)
                    .ok_or_else(|| failed(format_args!("an argument is not a number: key={key}"))),
                None => argument.default.ok_or_else(|| {
                    failed(format_args!("an argument has no value: key={key}")).hint("give it a defaultValue")
                }),
            }
        };
        self.arguments.iter().zip(&keys).map(value).collect()
    }
}
