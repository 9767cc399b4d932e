//! Read grants on tables, and their conditions on tags.

use std::cmp::Ordering;
use std::fmt;

use crate::{
    Code, DataType, DatabaseId, Error, Result, StableInfo, TableInfo, TableSchema, TableUid, Value,
    quote_name, quote_text,
};

/// The longest condition, as it is shown.
const CONDITION_BYTES_MAX: usize = 2_000;
/// Levels of AND and OR. Protocol Buffers decodes 100 nested messages, and a level takes two.
const CONDITION_DEPTH_MAX: usize = 20;

/// READ on some of a database's tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableGrant {
    /// The user, or `None` for PUBLIC.
    pub grantee: Option<String>,
    /// The database of `object`.
    pub database: DatabaseId,
    /// What may be read.
    pub object: GrantObject,
    /// Selects child tables. Only super tables have one, and [`GrantObject::AllStables`] always has.
    pub condition: Option<TagCondition>,
}

/// What a [`TableGrant`] is on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields name the object")]
pub enum GrantObject {
    /// `db.*`: each super table that has the tags of the condition.
    AllStables,
    /// A super table.
    Stable { uid: TableUid, name: String },
    /// A normal table. It may be gone, because only its vgroup knows it.
    Table { uid: TableUid, name: String },
    /// A view.
    View { name: String },
}

impl GrantObject {
    /// Its name in the database, or `None` for `db.*`.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::AllStables => None,
            Self::Stable { name, .. } | Self::Table { name, .. } | Self::View { name } => Some(name),
        }
    }
}

impl TableGrant {
    /// Whether it shows the super table, with the children that match [`Self::condition`].
    #[must_use]
    pub fn covers_stable(&self, stable: &StableInfo) -> bool {
        match &self.object {
            GrantObject::AllStables => self.condition.as_ref().is_some_and(|it| it.can_match(&stable.schema)),
            GrantObject::Stable { uid, .. } => *uid == stable.uid,
            GrantObject::Table { .. } | GrantObject::View { .. } => false,
        }
    }

    /// Whether it is on this normal table. The name is compared too, because a restored vgroup may issue a uid again.
    #[must_use]
    pub fn covers_normal_table(&self, table: &TableInfo) -> bool {
        table.stable().is_none()
            && matches!(&self.object, GrantObject::Table { uid, name } if *uid == table.uid && *name == table.name)
    }

    /// Whether it is on the view called `view`.
    #[must_use]
    pub fn covers_view(&self, view: &str) -> bool {
        matches!(&self.object, GrantObject::View { name } if name == view)
    }
}

/// Selects child tables by their tags and names. Evaluating it cannot fail.
///
/// It has no NOT, so a comparison with a NULL or missing tag can count as false.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the fields are the parts of the SQL")]
pub enum TagCondition {
    /// `operand = value`, and the other comparisons. Text is ordered by its bytes.
    Compare { operand: Operand, comparison: Comparison, value: Constant },
    /// `operand IN (values)`
    In { operand: Operand, values: Vec<Constant> },
    /// `operand LIKE pattern`, with exact case. `_` is one character, and a backslash escapes `%`, `_` and itself.
    Like { operand: Operand, pattern: String },
    /// All of `terms`.
    And { terms: Vec<TagCondition> },
    /// Any of `terms`.
    Or { terms: Vec<TagCondition> },
}

/// What a condition reads of a child table.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operand {
    /// `tbname`
    TableName,
    /// The tag with this name.
    Tag(String),
}

/// An operator of [`TagCondition::Compare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Comparison {
    Eq,
    NotEq,
    Lt,
    LtEq,
    Gt,
    GtEq,
}

/// What an [`Operand`] is compared with.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Constant {
    /// Matches only BOOL tags.
    Bool(bool),
    /// Matches only integer tags.
    Int(i64),
    /// An integer above `i64::MAX`.
    UInt(u64),
    /// `=`, `<>` and IN compare it with the text of an integer or BOOL tag too.
    Text(String),
    /// Matches nothing until [`TagCondition::for_user`] replaces it.
    CurrentUser,
}

/// The kinds of tags that a condition can read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Bool,
    Integer,
    Text,
}

/// The value of an operand.
#[derive(Clone, Copy)]
enum Scalar<'a> {
    Bool(bool),
    Integer(i128),
    Text(&'a str),
}

impl TagCondition {
    /// Whether it selects the child table `name`, whose `tags` are in the order of `schema`.
    #[must_use]
    pub fn matches(&self, schema: &TableSchema, name: &str, tags: &[Value]) -> bool {
        let read = |operand: &Operand| operand.read(schema, name, tags);
        match self {
            Self::Compare { operand, comparison, value } => {
                read(operand).is_some_and(|tag| comparison.holds(tag, value))
            }
            Self::In { operand, values } => {
                read(operand).is_some_and(|tag| values.iter().any(|value| Comparison::Eq.holds(tag, value)))
            }
            Self::Like { operand, pattern } => {
                matches!(read(operand), Some(Scalar::Text(text)) if is_like(text, pattern))
            }
            Self::And { terms } => terms.iter().all(|term| term.matches(schema, name, tags)),
            Self::Or { terms } => terms.iter().any(|term| term.matches(schema, name, tags)),
        }
    }

    /// Whether `schema` has the tags that a match needs, with types that a condition can read.
    #[must_use]
    pub fn can_match(&self, schema: &TableSchema) -> bool {
        match self {
            Self::Compare { operand, .. } | Self::In { operand, .. } | Self::Like { operand, .. } => {
                operand.kind(schema).is_some()
            }
            Self::And { terms } => terms.iter().all(|term| term.can_match(schema)),
            Self::Or { terms } => terms.iter().any(|term| term.can_match(schema)),
        }
    }

    /// The condition with `user` in place of CURRENT_USER.
    #[must_use]
    pub fn for_user(&self, user: &str) -> Self {
        let bind = |value: &Constant| match value {
            Constant::CurrentUser => Constant::Text(user.to_owned()),
            other => other.clone(),
        };
        let bind_all = |terms: &[Self]| terms.iter().map(|term| term.for_user(user)).collect();
        match self {
            Self::Compare { operand, comparison, value } => {
                Self::Compare { operand: operand.clone(), comparison: *comparison, value: bind(value) }
            }
            Self::In { operand, values } => {
                Self::In { operand: operand.clone(), values: values.iter().map(bind).collect() }
            }
            Self::Like { .. } => self.clone(),
            Self::And { terms } => Self::And { terms: bind_all(terms) },
            Self::Or { terms } => Self::Or { terms: bind_all(terms) },
        }
    }

    /// The names of the tags that it reads, sorted and distinct.
    #[must_use]
    pub fn tags(&self) -> Vec<&str> {
        let mut tags = match self {
            Self::Compare { operand, .. } | Self::In { operand, .. } | Self::Like { operand, .. } => {
                match operand {
                    Operand::Tag(name) => vec![name.as_str()],
                    Operand::TableName => Vec::new(),
                }
            }
            Self::And { terms } | Self::Or { terms } => terms.iter().flat_map(Self::tags).collect(),
        };
        tags.sort_unstable();
        tags.dedup();
        tags
    }

    /// Checks its length and depth.
    ///
    /// # Errors
    /// [`Code::GrantLimit`].
    pub fn check_size(&self) -> Result<()> {
        if self.depth() > CONDITION_DEPTH_MAX {
            let detail = format!("a condition has at most {CONDITION_DEPTH_MAX} levels of AND and OR");
            return Err(Error::with(Code::GrantLimit, detail).hint("simplify the condition"));
        }
        let bytes = self.to_string().len();
        if bytes > CONDITION_BYTES_MAX {
            let detail =
                format!("the condition has {bytes} bytes, at most {CONDITION_BYTES_MAX} are allowed");
            return Err(
                Error::with(Code::GrantLimit, detail).hint("give the tables a common tag, and compare that")
            );
        }
        Ok(())
    }

    /// Checks that each tag which `schema` has is compared with constants of its type.
    ///
    /// # Errors
    /// [`Code::InvalidGrant`].
    pub fn check_types(&self, schema: &TableSchema) -> Result<()> {
        match self {
            Self::Compare { operand, value, .. } => operand.check_type(schema, value.kind()),
            Self::In { operand, values } => {
                values.iter().try_for_each(|value| operand.check_type(schema, value.kind()))
            }
            Self::Like { operand, .. } => operand.check_type(schema, Some(Kind::Text)),
            Self::And { terms } | Self::Or { terms } => {
                terms.iter().try_for_each(|term| term.check_types(schema))
            }
        }
    }

    fn depth(&self) -> usize {
        match self {
            Self::And { terms } | Self::Or { terms } => 1 + terms.iter().map(Self::depth).max().unwrap_or(0),
            _ => 0,
        }
    }
}

impl Operand {
    fn kind(&self, schema: &TableSchema) -> Option<Kind> {
        match self {
            Self::TableName => Some(Kind::Text),
            Self::Tag(name) => Kind::of(schema.tag(name)?.1.data_type),
        }
    }

    fn read<'a>(&self, schema: &TableSchema, table: &'a str, tags: &'a [Value]) -> Option<Scalar<'a>> {
        let Self::Tag(name) = self else { return Some(Scalar::Text(table)) };
        let (position, tag) = schema.tag(name)?;
        match (Kind::of(tag.data_type)?, tags.get(position)?) {
            (Kind::Bool, Value::Bool(value)) => Some(Scalar::Bool(*value)),
            (Kind::Integer, Value::Int(value)) => Some(Scalar::Integer((*value).into())),
            (Kind::Integer, Value::UInt(value)) => Some(Scalar::Integer((*value).into())),
            (Kind::Text, Value::Text(value)) => Some(Scalar::Text(value)),
            _ => None,
        }
    }

    /// `constant` is `None` for CURRENT_USER, which suits every kind.
    fn check_type(&self, schema: &TableSchema, constant: Option<Kind>) -> Result<()> {
        let type_name = match self {
            Self::TableName => "VARCHAR",
            Self::Tag(name) => match schema.tag(name) {
                Some((_, tag)) => tag.data_type.name(),
                None => return Ok(()),
            },
        };
        let hint = match self.kind(schema) {
            Some(kind) if constant.is_none_or(|constant| constant == kind) => return Ok(()),
            Some(Kind::Text) => "compare it with text in single quotes",
            Some(Kind::Integer) => "compare it with an integer",
            Some(Kind::Bool) => "compare it with TRUE or FALSE",
            None => "use a tag that is text, an integer or BOOL",
        };
        Err(Error::with(Code::InvalidGrant, format_args!("{self} has the type {type_name}")).hint(hint))
    }
}

impl Kind {
    const fn of(data_type: DataType) -> Option<Self> {
        match data_type {
            DataType::Bool => Some(Self::Bool),
            DataType::Varchar(_) | DataType::NChar(_) => Some(Self::Text),
            _ if data_type.is_integer() => Some(Self::Integer),
            _ => None,
        }
    }
}

impl Constant {
    const fn kind(&self) -> Option<Kind> {
        match self {
            Self::Bool(_) => Some(Kind::Bool),
            Self::Int(_) | Self::UInt(_) => Some(Kind::Integer),
            Self::Text(_) => Some(Kind::Text),
            Self::CurrentUser => None,
        }
    }
}

impl Comparison {
    fn holds(self, tag: Scalar<'_>, constant: &Constant) -> bool {
        let is_equality = matches!(self, Self::Eq | Self::NotEq);
        let ordering = match (tag, constant) {
            (Scalar::Text(tag), Constant::Text(text)) => tag.cmp(text),
            (Scalar::Bool(tag), Constant::Bool(value)) => tag.cmp(value),
            (Scalar::Integer(tag), Constant::Int(value)) => tag.cmp(&(*value).into()),
            (Scalar::Integer(tag), Constant::UInt(value)) => tag.cmp(&(*value).into()),
            (Scalar::Bool(tag), Constant::Text(text)) if is_equality => tag.to_string().cmp(text),
            (Scalar::Integer(tag), Constant::Text(text)) if is_equality => tag.to_string().cmp(text),
            _ => return false,
        };
        self.accepts(ordering)
    }

    const fn accepts(self, ordering: Ordering) -> bool {
        match self {
            Self::Eq => ordering.is_eq(),
            Self::NotEq => ordering.is_ne(),
            Self::Lt => ordering.is_lt(),
            Self::LtEq => ordering.is_le(),
            Self::Gt => ordering.is_gt(),
            Self::GtEq => ordering.is_ge(),
        }
    }
}

/// Takes at most `text.len() * pattern.len()` steps, because it only ever goes back to the last `%`.
fn is_like(text: &str, pattern: &str) -> bool {
    let (mut text, mut pattern) = (text.chars(), pattern.chars());
    let mut last_percent = None;
    loop {
        let is_match = match pattern.next() {
            Some('%') => {
                last_percent = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            Some('\\') if pattern.as_str().starts_with(['%', '_', '\\']) => text.next() == pattern.next(),
            None if text.as_str().is_empty() => return true,
            expected => text.next() == expected,
        };
        if !is_match {
            let Some((rest, after_percent)) = &mut last_percent else { return false };
            if rest.next().is_none() {
                return false;
            }
            (text, pattern) = (rest.clone(), after_percent.clone());
        }
    }
}

impl fmt::Display for TagCondition {
    /// As SQL of the TDengine dialect.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |terms: &[Self], word: &str| {
            let term = |term: &Self| match term {
                Self::And { .. } | Self::Or { .. } => format!("({term})"),
                _ => term.to_string(),
            };
            Vec::from_iter(terms.iter().map(term)).join(word)
        };
        match self {
            Self::Compare { operand, comparison, value } => write!(f, "{operand} {comparison} {value}"),
            Self::In { operand, values } => {
                write!(
                    f,
                    "{operand} IN ({})",
                    Vec::from_iter(values.iter().map(Constant::to_string)).join(", ")
                )
            }
            Self::Like { operand, pattern } => write!(f, "{operand} LIKE {}", quote_text(pattern)),
            Self::And { terms } => f.write_str(&joined(terms, " AND ")),
            Self::Or { terms } => f.write_str(&joined(terms, " OR ")),
        }
    }
}

impl fmt::Display for Operand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TableName => f.write_str("tbname"),
            Self::Tag(name) => f.write_str(&quote_name(name)),
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Eq => "=",
            Self::NotEq => "<>",
            Self::Lt => "<",
            Self::LtEq => "<=",
            Self::Gt => ">",
            Self::GtEq => ">=",
        })
    }
}

impl fmt::Display for Constant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool(value) => value.fmt(f),
            Self::Int(value) => value.fmt(f),
            Self::UInt(value) => value.fmt(f),
            Self::Text(text) => f.write_str(&quote_text(text)),
            Self::CurrentUser => f.write_str("CURRENT_USER"),
        }
    }
}

#[cfg(test)]
mod tests;
