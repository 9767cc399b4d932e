//! Expands the wildcards of a select list, and names the columns.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use model::cold::ColdCollect as _;
use model::{Code, Result};

use super::function::{Written, accepts};
use super::item::Items;
use super::{Column, Origin, invalid};
use crate::scalar::{Key, Kind, Regexes};
use crate::syntax::ast::{Cast, Expr, ExprKind, Field, Literal, Place};

/// The estimated size of the columns of a statement and all its subqueries. Wildcards multiply what the text says.
const PLAN_BYTES_MAX: usize = 64 << 20;
const COLUMN_BYTES: usize = 1_024;
const NODE_BYTES: usize = 64;

/// The columns of one SELECT, while they are collected.
pub(super) struct Columns<'a> {
    pub items: Items<'a>,
    /// What `*` stands for.
    listed: &'a [Key],
    regexes: &'a dyn Regexes,
    plan_bytes: &'a AtomicUsize,
    /// Each with whether its name is fixed, as an alias is.
    columns: Vec<(Column, bool)>,
}

impl<'a> Columns<'a> {
    pub fn new(
        items: Items<'a>,
        listed: &'a [Key],
        regexes: &'a dyn Regexes,
        plan_bytes: &'a AtomicUsize,
    ) -> Self {
        Self { items, listed, regexes, plan_bytes, columns: Vec::new() }
    }

    pub fn add(&mut self, field: &Field, has_target: bool) -> Result<()> {
        let item = &field.expr;
        let name = field.alias.clone().unwrap_or_else(|| default_name(item));
        let (function, operand) = innermost(item);
        let Some(keys) = self.expand(function, operand)? else {
            let column = self.column(item, None, name)?;
            self.columns.push((column, field.alias.is_some()));
            for extra in Written::of(item).map(Written::extra_columns).unwrap_or_default() {
                let name = default_name(extra);
                let tag = has_target.then(|| Expr {
                    kind: ExprKind::Name { name: name.clone(), cast: Some(Cast::Tag) },
                    place: extra.place,
                });
                let column = self.column(tag.as_ref().unwrap_or(extra), None, name)?;
                self.columns.push((Column { listed: false, is_written_as_tag: has_target, ..column }, false));
            }
            return Ok(());
        };
        for key in keys {
            let name = if function.is_some() { format!("{name}_{}", key.name) } else { key.name.clone() };
            let column = self.column(item, Some(key), name)?;
            self.columns.push((column, function.is_some()));
        }
        Ok(())
    }

    /// The keys that `operand` stands for, as the argument of `function`. `None` if it is no wildcard.
    fn expand(&self, function: Option<&str>, operand: &Expr) -> Result<Option<Vec<&'a Key>>> {
        let (cast, regex) = match (&operand.kind, function) {
            (ExprKind::Wildcard(Some(Cast::Tag)), Some(function)) => {
                let message = format!("unable to use tag wildcard in {function}()");
                return Err(invalid(Code::ParameterColumn, operand.place, message, "use * or *::field"));
            }
            (ExprKind::Wildcard(cast), _) => (*cast, None),
            (ExprKind::Regex(regex), _) => (None, Some(self.regexes.compile(regex)?)),
            _ => return Ok(None),
        };
        // A wildcard takes time even if it matches nothing.
        self.charge(self.listed.len(), operand.place)?;
        let mut keys = Vec::new();
        for key in self.listed {
            let fits = match (function, cast) {
                (Some(function), _) => {
                    matches!(key.kind, Kind::Field(data_type) if accepts(function, data_type))
                }
                (None, Some(cast)) => (cast == Cast::Tag) == (key.kind == Kind::Tag),
                (None, None) => true,
            };
            if fits && regex.as_ref().map_or(Ok(true), |regex| regex.matches(&key.name))? {
                keys.push(key);
            }
        }
        Ok(Some(keys))
    }

    fn column(&mut self, item: &Expr, expansion: Option<&Key>, name: String) -> Result<Column> {
        self.charge(COLUMN_BYTES + name.len() + size(item), item.place)?;
        let (expr, kind) = self.items.translate(item, expansion)?;
        Ok(Column { name, expr, kind, listed: true, is_written_as_tag: false })
    }

    fn charge(&self, bytes: usize, place: Place) -> Result<()> {
        if self.plan_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > PLAN_BYTES_MAX {
            let message = format!("the statement's columns need more than {PLAN_BYTES_MAX} bytes");
            return Err(invalid(Code::TooManyColumns, place, message, "select fewer columns"));
        }
        Ok(())
    }

    /// Where an outer statement finds each name. Of the columns that share a name, it finds only the first.
    pub fn exports(&self, dimensions: &[String]) -> BTreeMap<String, Origin> {
        let mut exports: BTreeMap<String, Origin> =
            dimensions.iter().map(|tag| (tag.clone(), Origin::Tag)).cold_collect();
        for (index, (column, _)) in self.columns.iter().enumerate().rev() {
            exports.insert(column.name.clone(), Origin::Column(index));
        }
        exports
    }

    /// Takes the columns. A name that is not fixed gets the suffix `_1`, `_2` and so on if another column has it.
    pub fn take_named(&mut self) -> Vec<Column> {
        let fixed = self.columns.iter().filter(|(_, is_fixed)| *is_fixed);
        let mut next_suffixes: BTreeMap<String, usize> =
            fixed.map(|(column, _)| (column.name.clone(), 1)).cold_collect();
        let mut named = Vec::with_capacity(self.columns.len());
        for (mut column, is_fixed) in self.columns.drain(..) {
            if !is_fixed && !column.is_written_as_tag {
                let base = column.name.clone();
                while next_suffixes.contains_key(&column.name)
                    && let Some(suffix) = next_suffixes.get_mut(&base)
                {
                    column.name = format!("{base}_{suffix}");
                    *suffix += 1;
                }
                next_suffixes.insert(column.name.clone(), 1);
            }
            named.push(column);
        }
        named
    }
}

/// The first argument of the innermost call and that call's name, or else the item itself.
fn innermost(item: &Expr) -> (Option<&str>, &Expr) {
    let (mut function, mut operand) = (None, item);
    while let ExprKind::Call { name, arguments } = &operand.kind
        && let Some(first) = arguments.first()
    {
        (function, operand) = (Some(name.as_str()), first);
    }
    (function, operand)
}

/// The names of the keys and outermost calls, joined by `_`.
fn default_name(item: &Expr) -> String {
    fn collect<'a>(expr: &'a Expr, names: &mut Vec<&'a str>) {
        match &expr.kind {
            ExprKind::Name { name, .. } | ExprKind::Call { name, .. } => names.push(name),
            ExprKind::Arithmetic { left, right, .. } => {
                collect(left, names);
                collect(right, names);
            }
            _ => {}
        }
    }
    let mut names = Vec::new();
    collect(item, &mut names);
    names.join("_")
}

fn size(expr: &Expr) -> usize {
    NODE_BYTES
        + match &expr.kind {
            ExprKind::Name { name: text, .. } | ExprKind::Literal(Literal::String(text)) => text.len(),
            ExprKind::Call { arguments, .. } => arguments.iter().map(size).sum::<usize>(),
            ExprKind::Arithmetic { left, right, .. } => size(left) + size(right),
            _ => 0,
        }
}
