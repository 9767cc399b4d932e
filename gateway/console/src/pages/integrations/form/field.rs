//! The types of the tables of fields, and the text that a field shows for a stored value.

use std::collections::BTreeMap;

use model::cold::ColdCollect as _;
use model::integration::Direction;
use serde_json::{Map, Value};

use super::source::{SOURCE, Source};

/// How the engine shows a secret. Saving it keeps the stored value.
pub(super) const MASK: &str = "***";

/// The member of a source that says where it writes.
pub(super) const INTO: &str = "into";

/// The text of each control, by its name.
pub(super) type Texts = BTreeMap<String, String>;

/// The form of one type of integration or source.
pub(in super::super) struct Sink {
    pub(super) direction: Direction,
    pub label: &'static str,
    pub(super) summary: &'static str,
    pub(super) groups: &'static [Group],
}

impl Sink {
    pub fn fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        let groups = self.groups;
        groups.iter().flat_map(Group::fields)
    }

    /// What the paths of the fields start from: the configuration and, in it, a source's `into`.
    pub fn settings(&self, entity: &Value) -> Map<String, Value> {
        let mut settings =
            entity.get("configuration").and_then(Value::as_object).cloned().unwrap_or_default();
        settings.extend(entity.get(INTO).map(|into| (INTO.to_owned(), into.clone())));
        settings
    }

    /// What the controls show for `entity`.
    pub(super) fn texts(&self, entity: &Value) -> Texts {
        let source = (SOURCE.to_owned(), Source::of(entity).key().to_owned());
        self.fields().map(|field| (field.name(), field.text(entity))).chain([source]).cold_collect()
    }

    /// Whether the member `name` of the key-value list `list` has a field of its own.
    pub(super) fn has_field(&self, list: &Field, name: &str) -> bool {
        let mut path: Vec<&str> = list.path();
        path.push(name);
        self.fields().any(|field| field.path() == path)
    }

    /// The rows of the key-value list `list`.
    pub(super) fn pairs<'a>(&self, list: &Field, entity: &'a Value) -> Vec<(&'a str, &'a Value)> {
        if let Some(Value::Array(items)) = list.value(entity) {
            return items.iter().filter_map(named_template).collect();
        }
        let members = list.value(entity).and_then(Value::as_object).into_iter().flatten();
        let rows = members.filter(|(name, value)| !value.is_null() && !self.has_field(list, name));
        rows.map(|(name, value)| (name.as_str(), value)).collect()
    }
}

/// Fields under one heading. They come in several slices, so that sinks can share some.
pub(super) struct Group {
    pub title: &'static str,
    pub is_advanced: bool,
    pub parts: &'static [&'static [Field]],
}

impl Group {
    pub const fn basic(title: &'static str, parts: &'static [&'static [Field]]) -> Self {
        Self { title, is_advanced: false, parts }
    }

    pub const fn advanced(title: &'static str, parts: &'static [&'static [Field]]) -> Self {
        Self { title, is_advanced: true, parts }
    }

    pub fn fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        let parts = self.parts;
        parts.iter().copied().flatten()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    /// A text that takes a whole row.
    LongText,
    Password,
    TextArea,
    /// An array of strings, one on each line.
    Lines,
    Integer,
    Flag,
    /// Values and their labels. The empty value removes the key.
    Choice(&'static [(&'static str, &'static str)]),
    /// A key-value list, with the word for one of its rows.
    Pairs(&'static str),
    /// The same as an array of objects with `name` and `template`, which keeps their order.
    Templates(&'static str),
}

/// Shows a field only while the control `name` has one of `values`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Condition {
    pub name: &'static str,
    pub values: &'static [&'static str],
}

impl Condition {
    pub fn holds(&self, texts: &Texts) -> bool {
        texts.get(self.name).is_some_and(|text| self.values.contains(&text.as_str()))
    }
}

#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Field {
    /// Levels separated by `/`, below `clientConfiguration`. With a leading `/`, they are below [`Sink::settings`].
    key: &'static str,
    pub label: &'static str,
    pub(super) kind: Kind,
    pub(super) help: &'static str,
    /// What the executor uses without the key, or an example if the field is required. It is never saved.
    pub(super) default: &'static str,
    pub(super) is_required: bool,
    pub(super) condition: Option<Condition>,
}

impl Field {
    pub(super) const fn new(key: &'static str, label: &'static str, kind: Kind) -> Self {
        Self { key, label, kind, help: "", default: "", is_required: false, condition: None }
    }

    pub(super) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(super) const fn or(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    pub(super) const fn required(self, example: &'static str) -> Self {
        Self { is_required: true, default: example, ..self }
    }

    pub(super) const fn when(self, name: &'static str, values: &'static [&'static str]) -> Self {
        Self { condition: Some(Condition { name, values }), ..self }
    }

    /// The levels below [`Sink::settings`].
    pub fn path(&self) -> Vec<&'static str> {
        match self.key.strip_prefix('/') {
            Some(key) => key.split('/').collect(),
            None => ["clientConfiguration"].into_iter().chain(self.key.split('/')).collect(),
        }
    }

    /// The name of its control, which is also how errors name its key.
    pub(super) fn name(&self) -> String {
        self.path().join(".")
    }

    pub(super) fn applies(&self, texts: &Texts) -> bool {
        self.condition.is_none_or(|condition| condition.holds(texts))
    }

    /// A saved integration may lack a key that the form requires. It stays editable without it.
    pub(super) fn needs_value(&self, entity: &Value) -> bool {
        self.is_required && (entity.get("id").is_none() || !self.text(entity).is_empty())
    }

    pub(super) fn value<'a>(&self, entity: &'a Value) -> Option<&'a Value> {
        let path = self.path();
        let root = if path.first() == Some(&INTO) { entity } else { entity.get("configuration")? };
        let value = path.iter().try_fold(root, |parent, key| parent.get(*key));
        value.filter(|value| !value.is_null())
    }

    /// What its control submits unless the user changes it. A checkbox that is off submits nothing.
    pub(super) fn text(&self, entity: &Value) -> String {
        let stored = self.value(entity).map(text_of);
        match self.kind {
            Kind::Flag if stored.as_deref().unwrap_or(self.default) == "true" => "true".to_owned(),
            Kind::Flag | Kind::Pairs(_) | Kind::Templates(_) => String::new(),
            Kind::Lines => {
                multiline(&self.value(entity).and_then(model::source::list).unwrap_or_default().join("\n"))
            }
            Kind::Choice(choices) => {
                let text = stored.as_deref().unwrap_or(self.default);
                let known = choices.iter().find(|(value, _)| value.eq_ignore_ascii_case(text));
                known.map_or_else(|| single_line(text), |(value, _)| (*value).to_owned())
            }
            Kind::TextArea => multiline(&stored.unwrap_or_default()),
            Kind::Text | Kind::LongText | Kind::Password | Kind::Integer => {
                single_line(&stored.unwrap_or_default())
            }
        }
    }
}

/// An element of a list of [`Kind::Templates`].
pub(in super::super) fn named_template(item: &Value) -> Option<(&str, &Value)> {
    Some((item.get("name")?.as_str()?, item.get("template")?))
}

pub(in super::super) fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// `text` as a `textarea` holds it.
pub(super) fn multiline(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n").replace('\0', "\u{fffd}")
}

/// `text` as an `input` holds it.
pub(super) fn single_line(text: &str) -> String {
    multiline(text).replace('\n', "")
}
