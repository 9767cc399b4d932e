//! Names of columns: PostgreSQL's defaults, and unique variants for DataFusion.

use std::collections::HashSet;

use sql::ast::{UNNAMED, cast_name};
use sqlparser::ast::{Expr, Ident, ObjectName, SelectItem, SetExpr, TrimWhereField};

/// Precedes the number that makes a name unique. It starts with the invisible separator, which no real name contains.
const SUFFIX: &str = "\u{2063}#";

/// An identifier as PostgreSQL reads it: in lower case unless it is quoted.
pub(super) fn folded(ident: &Ident) -> String {
    if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_ascii_lowercase() }
}

/// The folded parts of a dotted name.
pub(super) fn folded_parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| part.as_ident().map(folded)).collect()
}

pub(super) fn quoted(name: &str) -> Ident {
    Ident::with_quote('"', name)
}

/// A variant of `name` that no other column has, for the column at `index`.
pub(super) fn numbered(name: &str, index: usize) -> String {
    format!("{name}{SUFFIX}{index}")
}

/// `name` if it is not taken yet, otherwise its numbered variant.
pub(super) fn unique_name(name: &str, index: usize, taken: &mut HashSet<String>) -> String {
    if taken.insert(name.to_owned()) { name.to_owned() } else { numbered(name, index) }
}

/// The name that the user sees.
pub(super) fn shown_name(name: &str) -> &str {
    name.split_once(SUFFIX).map_or(name, |(shown, _)| shown)
}

/// The name of a selected expression without an alias.
pub(super) fn default_name(expr: &Expr) -> String {
    let name = match expr {
        Expr::Identifier(ident) => return folded(ident),
        Expr::CompoundIdentifier(parts) => return parts.last().map(folded).unwrap_or_default(),
        Expr::Function(function) => return folded_parts(&function.name).pop().unwrap_or_default(),
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => return default_name(inner),
        Expr::Cast { expr, data_type, .. } => {
            let name = default_name(expr);
            return if name == UNNAMED || name == "case" { cast_name(data_type) } else { name };
        }
        Expr::TypedString(literal) => return cast_name(&literal.data_type),
        Expr::Subquery(query) => match &*query.body {
            SetExpr::Select(select) => match select.projection.first() {
                Some(SelectItem::ExprWithAlias { alias, .. }) => {
                    return shown_name(&folded(alias)).to_owned();
                }
                _ => UNNAMED,
            },
            _ => UNNAMED,
        },
        Expr::Case { .. } => "case",
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Extract { .. } => "extract",
        Expr::Interval(_) => "interval",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Position { .. } => "position",
        Expr::Overlay { .. } => "overlay",
        Expr::Ceil { .. } => "ceil",
        Expr::Floor { .. } => "floor",
        Expr::Array(_) => "array",
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        Expr::Trim { .. } => "btrim",
        _ => UNNAMED,
    };
    name.to_owned()
}
