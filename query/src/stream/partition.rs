//! PARTITION BY, TAGS and SUBTABLE: what identifies a child table of the target.

use model::{Code, DataType, Error, Result, Value};
use sql::ast::{CreateStream, Expr, PartitionBy, Select, StreamTag, walk};

use super::Partitioning;
use super::outputs::{JSON_TEXT, Output, expression};
use super::refusals::check_expression;
use super::source::Source;
use super::syntax::{column, is_pseudo, pseudo, substitute};
use crate::binder::items::{Item, expand};

/// The partitions of a stream.
#[derive(Clone, Debug)]
pub(super) struct Partitions {
    pub(super) kind: Partitioning,
    /// PARTITION BY, followed by the source's tags that only TAGS or SUBTABLE use. Tags and names of the target's
    /// children are functions of these keys.
    pub(super) keys: Vec<PartitionBy>,
    /// The positions of the keys that have one value in each table.
    pub(super) table_keys: Vec<usize>,
    /// Whether a partition can have rows of several tables.
    pub(super) merges_tables: bool,
    /// The entries of TAGS, each with its declared type.
    pub(super) tags: Vec<(Output, Option<DataType>)>,
    /// Without TAGS, the keys of PARTITION BY that are a column or have an alias.
    pub(super) named_keys: Vec<Output>,
    pub(super) subtable: Option<Expr>,
}

impl Partitions {
    pub(super) fn new(create: &CreateStream, select: &Select, source: &Source<'_>) -> Result<Self> {
        let items = expand(&select.items, &source.scope)?;
        let mut keys: Vec<_> =
            select.partition_by.iter().map(|key| resolve_key(key, &items, source)).collect();
        let named_keys =
            keys.iter().filter(|_| create.tags.is_empty()).filter_map(|key| named(key, source)).collect();
        let has_tbname = keys.iter().any(|key| is_pseudo(&key.expr, "tbname"));
        let mut merges_tables = source.is_super_table && !has_tbname;
        if merges_tables && select.window.is_none() {
            // Rows of different tables with one timestamp would overwrite each other.
            keys.push(PartitionBy { expr: pseudo("tbname"), alias: None });
            merges_tables = false;
        }
        let follows_table = keys.iter().all(|key| source.is_constant_per_table(&key.expr));
        let kind = match (source.is_super_table, follows_table) {
            _ if keys.is_empty() => Partitioning::Single,
            (false, true) => Partitioning::Single,
            (true, true) if !merges_tables => Partitioning::PerTable,
            _ => Partitioning::Other,
        };
        let (tags, table_keys) = (Vec::new(), Vec::new());
        let mut partitions = Self { kind, keys, table_keys, merges_tables, tags, named_keys, subtable: None };
        for tag in &create.tags {
            let value = partitions.tag_value(tag, source).map_err(|error| error.or_at(tag.at.0))?;
            partitions.tags.push((value, tag.data_type));
        }
        if let Some(subtable) = &create.subtable {
            partitions.subtable = Some(partitions.subtable_value(subtable.clone(), source)?);
        }
        let keys = partitions.keys.iter().enumerate();
        partitions.table_keys =
            keys.filter(|(_, key)| source.is_constant_per_table(&key.expr)).map(|(index, _)| index).collect();
        Ok(partitions)
    }

    /// The position of `tbname` among the keys.
    pub(super) fn table_key(&self) -> Option<usize> {
        self.keys.iter().position(|key| is_pseudo(&key.expr, "tbname"))
    }

    fn aliased(&self, name: &str) -> Option<Expr> {
        self.keys.iter().find(|key| key.alias.as_deref() == Some(name)).map(|key| key.expr.clone())
    }

    fn tag_value(&mut self, tag: &StreamTag, source: &Source<'_>) -> Result<Output> {
        let name = &tag.name;
        let expr =
            self.aliased(name).unwrap_or_else(|| if name == "tbname" { pseudo(name) } else { column(name) });
        if !self.determine(&expr, source) {
            return Err(Error::with(Code::InvalidColumn, name).hint(format!(
                "each name in TAGS must be a key of PARTITION BY or its alias, as in PARTITION BY tbname AS {name}"
            )));
        }
        let ty = source.bind(&expr)?.ty;
        let data_type = if ty.json_member { JSON_TEXT } else { ty.declared() };
        Ok(Output { name: name.clone(), expr, data_type, key: None })
    }

    fn subtable_value(&mut self, mut expr: Expr, source: &Source<'_>) -> Result<Expr> {
        check_expression(&expr)?;
        substitute(&mut expr, &|part| match part {
            Expr::Column { qualifier: None, name, .. } => self.aliased(name),
            _ => None,
        });
        if !source.bind(&expr)?.ty.is_string() {
            return Err(Error::with(
                Code::InvalidStreamQuery,
                "SUBTABLE must be a VARCHAR or NCHAR expression",
            )
            .hint("use CAST(.. AS VARCHAR(n))"));
        }
        let mut result = Ok(());
        walk(&expr, &mut |part| {
            if self.is_key(part, source) {
                return false;
            }
            if let Expr::Column { name, at, .. } = part
                && result.is_ok()
                && !self.determine(part, source)
            {
                let detail = format!("SUBTABLE uses {name}, which can differ within a partition");
                let hint =
                    format!("use keys of PARTITION BY and their aliases, or add {name} to PARTITION BY");
                result = Err(Error::with(Code::InvalidStreamQuery, detail).hint(hint).or_at(at.0));
            }
            true
        });
        result.map(|()| expr)
    }

    fn is_key(&self, expr: &Expr, source: &Source<'_>) -> bool {
        self.keys.iter().any(|key| source.is_same(expr, &key.expr))
    }

    /// Makes `expr` a key if that does not split a partition. Returns whether it is a key afterwards.
    fn determine(&mut self, expr: &Expr, source: &Source<'_>) -> bool {
        if self.is_key(expr, source) {
            return true;
        }
        let is_determined = !self.merges_tables && source.is_constant_per_table(expr);
        if is_determined {
            self.keys.push(PartitionBy { expr: expr.clone(), alias: None });
        }
        is_determined
    }
}

/// A key as the value of a tag. `None` for an expression without an alias.
fn named(key: &PartitionBy, source: &Source<'_>) -> Option<Output> {
    let name = match (&key.alias, &key.expr) {
        (Some(name), _) | (None, Expr::Column { name, .. }) => name.clone(),
        _ => return None,
    };
    let ty = source.bind(&key.expr).ok()?.ty;
    // A JSON tag must be the only one.
    let data_type = if ty.json_member || ty.declared() == DataType::Json { JSON_TEXT } else { ty.declared() };
    Some(Output { name, expr: key.expr.clone(), data_type, key: None })
}

/// Replaces a position or an alias of the select list with that item, as the planner does.
fn resolve_key(key: &PartitionBy, items: &[Item], source: &Source<'_>) -> PartitionBy {
    let item = match &key.expr {
        Expr::Literal(Value::Int(position)) => {
            usize::try_from(*position).ok().and_then(|position| items.get(position.checked_sub(1)?))
        }
        Expr::Column { qualifier: None, name, .. } if source.bind(&key.expr).is_err() => {
            items.iter().find(|item| item.alias.as_ref() == Some(name))
        }
        _ => None,
    };
    let Some(item) = item else { return key.clone() };
    let expr = match expression(item) {
        // A bare integer would be read as a position again.
        constant @ Expr::Literal(Value::Int(_)) => {
            Expr::Cast { expr: Box::new(constant), data_type: DataType::BigInt }
        }
        expr => expr,
    };
    PartitionBy { expr, alias: key.alias.clone().or_else(|| item.alias.clone()) }
}
