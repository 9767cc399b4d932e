//! Runs a script once on a sample message.

use std::sync::Arc;

use model::fields::Fields;
use model::rules::{EntityType, Message, Originator, POST_TELEMETRY, Uuid};
use model::{Code, Result};
use serde_json::{Value, json};

use super::prepared::{Language, Script, Signature};
use super::result::{Change, Relations, metadata_of};
use crate::script_settings::ScriptSettings;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ScriptType {
    Filter,
    Switch,
    Update,
    Generate,
    Json,
    String,
}

const SCRIPT_TYPES: &[(&str, ScriptType)] = &[
    ("filter", ScriptType::Filter),
    ("switch", ScriptType::Switch),
    ("update", ScriptType::Update),
    ("generate", ScriptType::Generate),
    ("json", ScriptType::Json),
    ("string", ScriptType::String),
];

/// Answers `POST /api/ruleChain/testScript`. It blocks while the script runs.
///
/// The request is a JSON object with `script`, `scriptType`, and optionally `scriptLang`, `msg`, `metadata` and
/// `msgType`. The answer is a JSON object with the strings `output` and `error`.
///
/// # Errors
/// The request is malformed. An error of the script is part of the answer.
pub(crate) fn test_script(request: &str, settings: &ScriptSettings) -> Result<String> {
    let mut fields = Fields::parse(Code::InvalidParameters, "request", request)?;
    let source = fields.required_text("script")?;
    let kind = fields.choice("scriptType", SCRIPT_TYPES)?;
    let kind = kind.ok_or_else(|| fields.invalid("scriptType", "is required"))?;
    let language = fields.choice("scriptLang", Language::CHOICES)?.unwrap_or(Language::JavaScript);
    let message = sample(&mut fields)?;
    let signature = if kind == ScriptType::Generate { Signature::Generator } else { Signature::Message };
    let script = Script::compile(&source, language, signature, settings);
    let answer = match script.and_then(|script| run(&script, kind, &message)) {
        Ok(output) => json!({"output": output, "error": ""}),
        Err(error) => json!({"output": "", "error": error.to_string()}),
    };
    Ok(answer.to_string())
}

fn sample(fields: &mut Fields) -> Result<Message> {
    let data = match fields.value("msg") {
        None => "{}".to_owned(),
        Some(Value::String(text)) => text,
        Some(value) => value.to_string(),
    };
    let metadata = match fields.value("metadata") {
        None => serde_json::Map::new(),
        Some(Value::Object(pairs)) => pairs,
        Some(_) => return Err(fields.invalid("metadata", "must be an object")),
    };
    let originator = Originator {
        entity: EntityType::Device,
        database: String::new(),
        name: String::new(),
        stable: String::new(),
    };
    Ok(Message {
        id: Uuid::default(),
        ts_ns: 0,
        kind: fields.text("msgType")?.as_deref().unwrap_or(POST_TELEMETRY).into(),
        originator: Arc::new(originator),
        data: data.into(),
        metadata: metadata_of(metadata),
        is_stored: false,
    })
}

fn run(script: &Script, kind: ScriptType, message: &Message) -> Result<String> {
    let changed = |change: Change| to_json(&change.apply(message.clone()));
    Ok(match kind {
        ScriptType::Filter => script.call::<bool>(message)?.to_string(),
        ScriptType::Switch => json!(script.call::<Relations>(message)?.0).to_string(),
        ScriptType::Generate => changed(script.call(message)?).to_string(),
        ScriptType::Json => script.call::<Value>(message)?.to_string(),
        ScriptType::String => script.call(message)?,
        ScriptType::Update => {
            let messages: Vec<_> = script.call::<Vec<Change>>(message)?.into_iter().map(changed).collect();
            match messages.as_slice() {
                [only] => only.to_string(),
                _ => Value::Array(messages).to_string(),
            }
        }
    })
}

fn to_json(message: &Message) -> Value {
    let data = serde_json::from_str(&message.data).unwrap_or_else(|_| Value::from(&*message.data));
    json!({"msg": data, "metadata": message.metadata.iter().collect::<Value>(), "msgType": &*message.kind})
}
