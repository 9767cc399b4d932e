//! The select list of a stream, with the primary key that its results are stored under.

use model::{DataType, JSON_BYTES_MAX, Result};
use sql::ast::{Expr, Select, SelectItem, any};

use super::source::Source;
use super::syntax::{column, is_pseudo, pseudo};
use crate::binder::items::{Item, ItemSource, expand};
use crate::plan::OutputColumn;

/// A value that the stream stores in a column or tag.
#[derive(Clone, Debug)]
pub(super) struct Output {
    pub(super) name: String,
    pub(super) expr: Expr,
    pub(super) data_type: DataType,
    /// Set if it can be that part of the target's primary key.
    pub(super) key: Option<KeyPart>,
}

/// A part of the target's primary key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyPart {
    /// `_wstart`, or the source's timestamp in a query without a window.
    Time,
    /// The source's composite key in a query without a window.
    Composite,
}

/// The values of a result row.
#[derive(Clone, Debug)]
pub(super) struct Outputs {
    pub(super) list: Vec<Output>,
    /// The same in the order in which `INTO t (..)` would name them.
    pub(super) listed: Vec<Output>,
    /// Whether the list changes with the source's schema, as with `*` or `LAST(*)`.
    pub(super) has_wildcard: bool,
    /// Selected but not stored: the number of rows for COUNT_WINDOW, then what keeps the meaning of the query.
    pub(super) hidden: Vec<Expr>,
}

/// JSON that is not stored in a JSON tag is stored as text.
pub(super) const JSON_TEXT: DataType = DataType::Varchar(JSON_BYTES_MAX);

impl Outputs {
    /// `columns` is the result of `select`. `named` is the number of names in `INTO t (..)`.
    pub(super) fn new(
        select: &Select,
        source: &Source<'_>,
        columns: &[OutputColumn],
        named: usize,
    ) -> Result<Self> {
        let keys = key_outputs(select, source);
        let output = |(item, result): (Item, &OutputColumn)| {
            let expr = expression(&item);
            let is_key = |key: &&Output| match &key.expr {
                _ if select.window.is_some() => is_pseudo(&expr, "_wstart"),
                key => source.is_same(&expr, key),
            };
            let key = keys.iter().find(is_key).and_then(|key| key.key);
            let data_type = if result.data_type == DataType::Json { JSON_TEXT } else { result.data_type };
            let name = if item.nameless { item.name.replace('`', "") } else { item.name };
            Output { name, expr, data_type, key }
        };
        let mut list: Vec<Output> =
            expand(&select.items, &source.scope)?.into_iter().zip(columns).map(output).collect();
        // A list of names may map the key from any position.
        let has_keys = keys.iter().all(|key| list.iter().any(|output| output.key == key.key));
        let written = list.clone();
        if !(has_keys && named == list.len()) {
            keys.into_iter().enumerate().for_each(|(index, key)| place_key(&mut list, index, key));
        }
        let listed = if has_keys && written.len() == list.len() { written } else { list.clone() };
        Ok(Self { list, listed, has_wildcard: select.items.iter().any(is_wildcard), hidden: Vec::new() })
    }
}

/// The expression of an item of the select list.
pub(super) fn expression(item: &Item) -> Expr {
    match &item.source {
        ItemSource::Expr(expr) => expr.clone(),
        ItemSource::Column(source) => column(&source.name),
    }
}

/// The values that identify a result within its partition.
fn key_outputs(select: &Select, source: &Source<'_>) -> Vec<Output> {
    if select.window.is_some() {
        let (name, key) = ("_wstart", Some(KeyPart::Time));
        return vec![Output {
            name: name.to_owned(),
            expr: pseudo(name),
            data_type: DataType::Timestamp,
            key,
        }];
    }
    let columns = source.schema.columns.first().into_iter().chain(source.schema.key());
    columns
        .zip([KeyPart::Time, KeyPart::Composite])
        .map(|(def, part)| Output {
            name: def.name.clone(),
            expr: column(&def.name),
            data_type: def.data_type,
            key: Some(part),
        })
        .collect()
}

/// Inserts `key` at `index` unless it is there. If it is selected later under the same name, it is moved.
fn place_key(list: &mut Vec<Output>, index: usize, key: Output) {
    if list.get(index).is_some_and(|output| output.key == key.key) {
        return;
    }
    if let Some(later) = list.iter().position(|output| output.key == key.key && output.name == key.name) {
        list.remove(later);
    }
    list.insert(index.min(list.len()), key);
}

fn is_wildcard(item: &SelectItem) -> bool {
    let is_star = |arg: &Expr| *arg == Expr::Star || is_pseudo(arg, "*");
    let SelectItem::Expr { expr, .. } = item else { return true };
    any(expr, |part| match part {
        Expr::Function { name, args, .. } => name != "count" && args.iter().any(is_star),
        other => is_pseudo(other, "_tags"),
    })
}
