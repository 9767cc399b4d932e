//! INTO, OUTPUT_SUBTABLE and TAGS in the trigger syntax.

use model::{Result, Value, quote_name};

use super::draft::Writer;
use super::translation::{Span, TRIGGER_FORM};
use super::trigger::Key;
use super::{NameKind, Parser, TypePlace};
use crate::ast::{Expr, any};
use crate::lexer::Token;

pub(super) struct Output {
    target: Span,
    /// With their parentheses.
    columns: Span,
    pub(super) subtable: Option<Span>,
    /// Those of TAGS, or else one for each key.
    pub(super) tags: Vec<Tag>,
}

/// A tag of the target. Its value becomes a key of the query's PARTITION BY, under the tag's name.
pub(super) struct Tag {
    token: Token,
    name: String,
    data_type: TagType,
    value: Span,
    /// The name of the key that is the whole value.
    key: Option<String>,
    /// PARTITION BY would take an integer for a position in the select list.
    is_integer: bool,
}

enum TagType {
    Written(Span),
    TableName,
    OfKey,
}

impl Tag {
    fn of_key(key: &Key) -> Self {
        let (name, data_type) = if key.is_tbname {
            ("tag_tbname", TagType::TableName)
        } else {
            (key.name.as_str(), TagType::OfKey)
        };
        Self {
            token: key.token,
            name: name.to_owned(),
            data_type,
            value: key.span.clone(),
            key: Some(key.name.clone()),
            is_integer: false,
        }
    }
}

impl Output {
    /// Writes INTO, TAGS and SUBTABLE.
    pub(super) fn write_target(&self, writer: &mut Writer<'_, '_>) -> Result<()> {
        writer.text("INTO");
        writer.copy(&self.target);
        writer.copy(&self.columns);
        for (index, tag) in self.tags.iter().enumerate() {
            writer.text(if index == 0 { "TAGS (" } else { "," });
            writer.text_for(tag.token, &quote_name(&tag.name));
            match &tag.data_type {
                TagType::Written(span) => writer.copy(span),
                TagType::TableName => writer.text("VARCHAR(270)"),
                TagType::OfKey => {}
            }
        }
        if !self.tags.is_empty() {
            writer.text(")");
        }
        if let Some(subtable) = &self.subtable {
            writer.text("SUBTABLE(");
            writer.row_expression(subtable)?;
            writer.text(")");
        }
        Ok(())
    }

    /// Writes PARTITION BY: the values of the tags, and the keys that are none of them.
    pub(super) fn write_partitions(&self, writer: &mut Writer<'_, '_>, keys: &[Key]) -> Result<()> {
        let mut before = "PARTITION BY";
        for tag in &self.tags {
            writer.text(std::mem::replace(&mut before, ","));
            if tag.is_integer {
                writer.text("CAST(");
            }
            writer.row_expression(&tag.value)?;
            if tag.is_integer {
                writer.text("AS BIGINT)");
            }
            writer.text(&format!("AS {}", quote_name(&tag.name)));
        }
        for key in keys.iter().filter(|key| self.tags.iter().all(|tag| tag.key.as_ref() != Some(&key.name))) {
            writer.text(std::mem::replace(&mut before, ","));
            writer.copy(&key.span);
        }
        Ok(())
    }
}

impl Parser<'_> {
    pub(super) fn trigger_output(&mut self, keys: &[Key]) -> Result<Output> {
        self.expect_word("INTO").map_err(|error| error.hint(TRIGGER_FORM))?;
        let (_, target) = self.with_span(|p| p.object_name(NameKind::Table))?;
        let hint = "leave it out: a child table is created with its first result";
        self.refuse_word("NODELAY_CREATE_SUBTABLE", "NODELAY_CREATE_SUBTABLE", hint)?;
        let subtable = self.clause("OUTPUT_SUBTABLE", |p| p.expression_of_keys(keys))?.map(|(_, span)| span);
        let (_, columns) = self.with_span(Self::target_columns)?;
        let tags = self.clause("TAGS", |p| p.comma_separated(|p| p.trigger_tag(keys)))?;
        let tags = tags.unwrap_or_else(|| keys.iter().map(Tag::of_key).collect());
        Ok(Output { target, columns, subtable, tags })
    }

    /// `name type [COMMENT 'text'] AS expression`
    fn trigger_tag(&mut self, keys: &[Key]) -> Result<Tag> {
        let token = self.peek();
        let name = self.name(NameKind::Column)?;
        let (_, data_type) = self.with_span(|p| p.written_type(TypePlace::Tag))?;
        self.stream_tag_comment()?;
        self.expect_word("AS").map_err(|error| error.hint("write TAGS (name type AS expression)"))?;
        let (expr, value) = self.expression_of_keys(keys)?;
        let key = Key::of_expr(keys, &expr).map(|key| key.name.clone());
        // The tag's name would hide the key in SUBTABLE.
        if key.as_ref() != Some(&name) && keys.iter().any(|key| key.name == name) {
            return Err(self
                .unsupported_at(
                    "a tag that is named like a PARTITION BY key but has a different value",
                    token,
                )
                .hint("give the tag another name"));
        }
        let is_integer = matches!(expr, Expr::Literal(Value::Int(_)));
        Ok(Tag { token, name, data_type: TagType::Written(data_type), value, key, is_integer })
    }

    /// An expression that has one value for each partition. Any other would split the partitions.
    fn expression_of_keys(&mut self, keys: &[Key]) -> Result<(Expr, Span)> {
        let first = self.peek();
        let (expr, span) = self.with_span(Self::expr)?;
        // Reports a placeholder without a translation by its name.
        Writer::new(self, keys).row_expression(&span)?;
        if any(&expr, |part| matches!(part, Expr::Column { .. }) && Key::of_expr(keys, part).is_none()) {
            return Err(self
                .unsupported_at("a column in TAGS or OUTPUT_SUBTABLE that is not in PARTITION BY", first)
                .hint("add it to PARTITION BY"));
        }
        Ok((expr, span))
    }
}
