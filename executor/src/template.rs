//! Text with placeholders: `${key}` for metadata and the message's origin, and `$[field]` for the payload.

use std::borrow::Cow;
use std::cell::OnceCell;

use percent_encoding::{AsciiSet, utf8_percent_encode};
use serde_json::Value;

use crate::config::Metadata;
use crate::envelope::{Decoded, INTEGRATION_NAME};

/// The longest result. It bounds a template that repeats a large payload.
const RENDERED_BYTES_MAX: usize = 32 << 10;

/// A parsed template. It has no `Debug`, because its text may be a secret.
#[derive(Clone)]
pub(crate) struct Template(Vec<Piece>);

#[derive(Clone)]
enum Piece {
    Literal(String),
    /// `${key}`
    Variable(String),
    /// `$[path]`
    Field(String),
}

/// Why a template has no result for a message.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RenderError {
    /// This placeholder is absent, null, an object or an array.
    Missing(String),
    TooLong,
}

/// The values of the placeholders.
pub(crate) struct Scope<'a> {
    metadata: &'a Metadata,
    message: Option<&'a Decoded<'a>>,
    is_missing_empty: bool,
    /// Built for the first `$[field]`.
    payload: OnceCell<Value>,
}

impl Template {
    /// The error continues a sentence that starts with the template's key.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (mut pieces, mut literal, mut rest) = (Vec::new(), String::new(), text);
        while let Some((before, after)) = rest.split_once('$') {
            literal.push_str(before);
            let (inner, close, piece): (_, _, fn(String) -> Piece) =
                if let Some(inner) = after.strip_prefix('{') {
                    (inner, '}', Piece::Variable)
                } else if let Some(inner) = after.strip_prefix('[') {
                    (inner, ']', Piece::Field)
                } else {
                    literal.push('$');
                    rest = after;
                    continue;
                };
            let (name, after) = inner.split_once(close).ok_or("has a placeholder that is not closed")?;
            if name.is_empty() {
                return Err("has an empty placeholder");
            }
            pieces.extend([Piece::Literal(std::mem::take(&mut literal)), piece(name.to_owned())]);
            rest = after;
        }
        pieces.push(Piece::Literal(literal + rest));
        Ok(Self(pieces))
    }

    /// Percent-encodes the text around the placeholders.
    pub(crate) fn encode_literals(mut self, encoded: &'static AsciiSet) -> Self {
        for piece in &mut self.0 {
            if let Piece::Literal(text) = piece {
                *text = utf8_percent_encode(text, encoded).to_string();
            }
        }
        self
    }

    /// The text with a letter for each placeholder, to validate the rest.
    pub(crate) fn sample(&self) -> String {
        self.0
            .iter()
            .map(|piece| if let Piece::Literal(text) = piece { text.as_str() } else { "x" })
            .collect()
    }

    pub(crate) fn has_placeholders(&self) -> bool {
        self.0.iter().any(|piece| !matches!(piece, Piece::Literal(_)))
    }

    /// Whether it names a single field of the payload.
    pub(crate) fn has_field(&self) -> bool {
        self.0.iter().any(|piece| matches!(piece, Piece::Field(path) if path != "*"))
    }

    /// Whether the messages of one pack can give different results.
    pub(crate) fn varies_in_pack(&self) -> bool {
        self.0.iter().any(|piece| match piece {
            Piece::Literal(_) => false,
            Piece::Variable(key) => key == "table",
            Piece::Field(_) => true,
        })
    }

    /// The first `${key}` that no message can supply.
    pub(crate) fn unknown_variable(&self, metadata: &Metadata) -> Option<&str> {
        let known = ["*", "topic", "db", "table", INTEGRATION_NAME];
        self.0.iter().find_map(|piece| match piece {
            Piece::Variable(key) if !known.contains(&key.as_str()) && !metadata.contains_key(key) => {
                Some(&**key)
            }
            _ => None,
        })
    }

    /// Fills in the placeholders. In their values, non-ASCII bytes and those in `encoded` are percent-encoded.
    pub(crate) fn render(
        &self,
        scope: &Scope<'_>,
        encoded: &'static AsciiSet,
    ) -> Result<String, RenderError> {
        let mut text = String::new();
        for piece in &self.0 {
            let value = match piece {
                Piece::Literal(literal) => {
                    text.push_str(literal);
                    continue;
                }
                Piece::Variable(key) => scope.variable(key).ok_or_else(|| format!("${{{key}}}")),
                Piece::Field(path) => scope.field(path).ok_or_else(|| format!("$[{path}]")),
            };
            match value {
                Ok(value) => text.extend(utf8_percent_encode(&value, encoded)),
                Err(_) if scope.is_missing_empty => {}
                Err(placeholder) => return Err(RenderError::Missing(placeholder)),
            }
            if text.len() > RENDERED_BYTES_MAX {
                return Err(RenderError::TooLong);
            }
        }
        Ok(text)
    }
}

impl<'a> Scope<'a> {
    /// Without a message, only the metadata has values.
    pub(crate) fn new(
        metadata: &'a Metadata,
        message: Option<&'a Decoded<'a>>,
        is_missing_empty: bool,
    ) -> Self {
        Self { metadata, message, is_missing_empty, payload: OnceCell::new() }
    }

    fn variable(&self, key: &str) -> Option<Cow<'_, str>> {
        Some(match key {
            "*" => serde_json::to_string(self.metadata).ok()?.into(),
            "topic" => self.message?.topic.into(),
            "db" => self.message?.database.into(),
            "table" => self.message?.table?.into(),
            _ => self.metadata.get(key)?.into(),
        })
    }

    fn field(&self, path: &str) -> Option<Cow<'_, str>> {
        let payload = &self.message?.payload;
        if path == "*" {
            return serde_json::to_string(payload).ok().map(Cow::from);
        }
        let payload = self.payload.get_or_init(|| serde_json::to_value(payload).unwrap_or_default());
        // A column's name may contain dots.
        match payload.get(path).or_else(|| path.split('.').try_fold(payload, |value, key| value.get(key)))? {
            Value::String(text) => Some(text.into()),
            scalar @ (Value::Number(_) | Value::Bool(_)) => Some(scalar.to_string().into()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use percent_encoding::CONTROLS;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::json;

    use super::*;
    use crate::envelope::tests::{event, reading};

    fn render(text: &str, message: &Decoded<'_>, is_missing_empty: bool) -> Result<String, RenderError> {
        let metadata = Metadata::from([("line".into(), "7".into())]);
        Template::parse(text)
            .unwrap()
            .render(&Scope::new(&metadata, Some(message), is_missing_empty), CONTROLS)
    }

    #[test]
    fn placeholders_take_the_origin_the_metadata_and_the_payload() {
        let text = "$5 ${topic} ${db} ${table} ${line} $[ts] $$[site] ${*} $[*]$";
        let expected = r#"$5 readings power d1 7 1000 $${db} {"line":"7"} {"ts":1000,"site":"${db}"}$"#;
        assert_eq!(render(text, &reading(Some("${db}")), false).unwrap(), expected);
        let nested = event(json!({"a": {"b": true}, "c.d": 1.5}));
        assert_eq!(render("$[a.b] $[c.d]", &nested, false).unwrap(), "true 1.5");
    }

    #[test]
    fn absent_null_and_compound_values_are_missing() {
        let message = event(json!({"null": null, "object": {}, "array": [1]}));
        for text in ["$[absent]", "$[null]", "$[object]", "$[array]", "$[object.a]", "${table}", "${other}"] {
            assert_eq!(render(text, &message, false), Err(RenderError::Missing(text.into())));
            assert_eq!(render(text, &message, true).unwrap(), "");
        }
    }

    #[test]
    fn malformed_templates_and_long_results_are_refused() {
        for text in ["${a", "$[a}", "${}", "$[]"] {
            assert!(Template::parse(text).is_err(), "{text}");
        }
        let long = "x".repeat(RENDERED_BYTES_MAX);
        assert_eq!(render("$[site]$[site]", &reading(Some(&long)), false), Err(RenderError::TooLong));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn text_without_placeholders_is_unchanged(text in r"[$\[\]{}.*aö]{0,12}") {
            if let Ok(template) = Template::parse(&text) {
                let rendered = render(&text, &reading(None), true).unwrap();
                prop_assert!(template.has_placeholders() || rendered == text);
            }
        }
    }
}
