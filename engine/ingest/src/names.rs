//! The names under which tables, fields and tags are stored. They are part of the stored format.
//!
//! A name is stored as it is written. Columns and tags share one name space, so a name that is taken or reserved gets
//! the suffix of its role. A name that itself ends with a suffix always gets another, which makes the encoding reversible.

use std::sync::Arc;

use model::{ColumnDef, DatabaseOptions, StableInfo, TableSchema};

/// The timestamp column of a super table that points create.
pub const POINT_TIME: &str = "_ts";
/// The timestamp column of a super table that messages create.
pub const MESSAGE_TIME: &str = "ts";
/// The field of protocols that have one value for each point.
pub const POINT_VALUE: &str = "_value";
/// The tag that holds InfluxDB's retention policy.
pub const RETENTION_POLICY: &str = model::POLICY_TAG;
/// The tag of a super table that was created without any, because it needs one.
pub const NO_TAG: &str = "_tag_null";
/// The column of a super table that was created with tags only.
pub const NO_COLUMN: &str = "_column_null";

const FIELD_SUFFIX: &str = "::field";
const TAG_SUFFIX: &str = "::tag";

/// The value of [`RETENTION_POLICY`] for the policy that a request names, or for the default policy if `name` is empty.
/// It is empty for the untagged policy. Early clients of InfluxDB call `autogen` `default`.
#[must_use]
pub fn stored_policy<'a>(options: &'a DatabaseOptions, name: &'a str) -> &'a str {
    let name = if name.is_empty() { options.default_policy_name() } else { name };
    let is_alias =
        || name == "default" && options.default_policy.is_none() && options.policies.get(name).is_none();
    if name == options.untagged_policy_name() || is_alias() { "" } else { name }
}

/// Whether a value belongs to a row or to its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// It is stored in a data column.
    Field,
    /// It is stored in a tag.
    Tag,
}

impl Role {
    /// The columns or the tags.
    #[inline]
    pub(crate) fn of(self, schema: &TableSchema) -> &[ColumnDef] {
        match self {
            Self::Field => &schema.columns,
            Self::Tag => &schema.tags,
        }
    }

    const fn suffix(self) -> &'static str {
        match self {
            Self::Field => FIELD_SUFFIX,
            Self::Tag => TAG_SUFFIX,
        }
    }

    /// `name` with the suffix of this role.
    pub(crate) fn suffixed(self, name: &str) -> String {
        [name, self.suffix()].concat()
    }

    /// Whether a stored column of this role that is called `name` holds the values that are written as `name`.
    #[inline]
    pub(crate) fn reads_as_stored(self, name: &str) -> bool {
        match self {
            Self::Field => !name.ends_with(FIELD_SUFFIX),
            Self::Tag => !name.ends_with(TAG_SUFFIX) && name != RETENTION_POLICY,
        }
    }

    /// Whether a new column of this role needs the suffix even if no other has its name.
    pub(crate) fn is_reserved(self, name: &str) -> bool {
        let of_other_role = match self {
            Self::Field => name == NO_TAG,
            Self::Tag => name == POINT_VALUE || name == NO_COLUMN,
        };
        of_other_role
            || name == "tbname"
            || name == RETENTION_POLICY
            || name.ends_with(FIELD_SUFFIX)
            || name.ends_with(TAG_SUFFIX)
    }
}

/// The name that writers use for a stored column or tag.
#[must_use]
pub fn written_name(role: Role, stored: &str) -> &str {
    stored.strip_suffix(role.suffix()).unwrap_or(stored)
}

/// The column or tag that holds the values which are written as `name`. It takes linear time.
#[must_use]
pub fn stored_column<'a>(schema: &'a TableSchema, role: Role, name: &str) -> Option<&'a ColumnDef> {
    let without_time = role.of(schema).iter().skip(usize::from(role == Role::Field));
    let find = |stored: &str| without_time.clone().find(|column| column.name == stored);
    role.reads_as_stored(name).then(|| find(name)).flatten().or_else(|| find(&role.suffixed(name)))
}

/// As [`stored_column`], but if none has exactly that name, the one whose name differs only in case.
#[must_use]
pub fn matching_column<'a>(schema: &'a TableSchema, role: Role, name: &str) -> Option<&'a ColumnDef> {
    stored_column(schema, role, name)
        .or_else(|| role.of(schema).get(position_in_any_case(schema, role, name)?))
}

/// The position of the only column or tag that is written as `name` in some case. It takes linear time.
pub(crate) fn position_in_any_case(schema: &TableSchema, role: Role, name: &str) -> Option<usize> {
    let columns = role.of(schema).iter().enumerate().skip(usize::from(role == Role::Field));
    let mut found = columns.filter(|(_, column)| {
        equals_in_any_case(written_name(role, &column.name), name)
            && ![RETENTION_POLICY, NO_TAG, NO_COLUMN].contains(&column.name.as_str())
    });
    let (position, _) = found.next()?;
    found.next().is_none().then_some(position)
}

/// Whether two names differ at most in case.
pub(crate) fn equals_in_any_case(a: &str, b: &str) -> bool {
    a.len() == b.len()
        && (a.eq_ignore_ascii_case(b) || (!a.is_ascii() && a.to_lowercase() == b.to_lowercase()))
}

/// A super table, as writers find it by name.
#[derive(Clone, Debug)]
pub struct FoundStable {
    /// The super table.
    pub info: Arc<StableInfo>,
    /// Whether it is from a release that stored the dots of a measurement as underscores, and ignored `rp`.
    pub folds_names: bool,
}

/// The super table that holds the measurement `name`. `lookup` finds one by its exact name.
#[must_use]
pub fn find_stable(name: &str, lookup: &dyn Fn(&str) -> Option<FoundStable>) -> Option<FoundStable> {
    lookup(name).or_else(|| {
        let folded = name.contains('.').then(|| name.replace('.', "_"))?;
        lookup(&folded).filter(|found| found.folds_names)
    })
}
