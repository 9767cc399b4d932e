//! Queries to plans: a pure function of the tree, of what its names mean, and of the session.
//!
//! [`relations_named`] says which names to look up; with the answers in [`Relations`], [`plan`] makes a [`Plan`], and an
//! [`Engine`](crate::engine::Engine) runs it.

pub(crate) mod about;
pub(crate) mod aggregate;
mod build;
mod calls;
pub(crate) mod coerce;
pub(crate) mod conditions;
mod delete;
pub(crate) mod error;
pub(crate) mod expr;
pub(crate) mod fill;
pub(crate) mod from;
pub(crate) mod grid;
pub(crate) mod group;
pub(crate) mod items;
mod long_integers;
pub(crate) mod output;
pub(crate) mod scope;
pub(crate) mod select;
pub(crate) mod types;
pub(crate) mod union;
pub(crate) mod window;

pub use delete::{DeletePlan, plan_delete};

use std::cell::Cell;
use std::sync::Arc;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan;
use model::{Code, DataType, Error, Precision, Result, TableUid, Zone};

use crate::ast::{ObjectName, Query, Select, SetExpr, TableRef};
use crate::plan::types::Typed;
use crate::source::{Nowhere, Relation, VnodeSource};

/// What a statement knows of its surroundings. One value for the whole statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Session {
    /// Zone of times without an offset, of days and of months.
    pub zone: Zone,
    /// The statement's start, in nanoseconds since the epoch. A plan that holds it is for this statement only: see
    /// [`Context::now_ns`].
    pub now_ns: i64,
    /// The database in use.
    pub database: Option<String>,
    /// Its precision, for `NOW()` without FROM.
    pub precision: Precision,
    /// `name@host`, as `CURRENT_USER()` shows it.
    pub user: String,
}

impl Default for Session {
    fn default() -> Self {
        Self {
            zone: Zone::UTC,
            now_ns: 0,
            database: None,
            precision: Precision::Ms,
            user: "root@localhost".to_owned(),
        }
    }
}

impl Session {
    /// Whether a query that does not ask for the time has the same plan in both.
    pub(crate) fn plans_as(&self, other: &Self) -> bool {
        let Self { zone, now_ns: _, database, precision, user } = self;
        (zone, database, precision, user) == (&other.zone, &other.database, &other.precision, &other.user)
    }
}

/// What the names in a query mean.
#[derive(Clone, Debug, Default)]
pub struct Relations {
    known: Vec<(ObjectName, Relation)>,
}

impl Relations {
    /// Nothing.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the meaning of a name, exactly as [`relations_named`] gave it.
    pub fn insert(&mut self, name: ObjectName, relation: Relation) {
        self.known.retain(|(n, _)| *n != name);
        self.known.push((name, relation));
    }

    /// The meaning of a name.
    pub fn get(&self, name: &ObjectName) -> Result<&Relation> {
        let found = self.known.iter().find(|(n, _)| n == name).map(|(_, r)| r);
        found.ok_or_else(|| no_table(Code::TableNotExist, name))
    }

    /// Columns and tags of all of them. `None` where one is a system table: its plan has its rows.
    pub(crate) fn width(&self) -> Option<usize> {
        let widths = self.known.iter().map(|(_, relation)| {
            let schema = relation.schema()?;
            Some(schema.columns.len() + schema.tags.len())
        });
        widths.sum()
    }

    /// The same on as many vnodes, of which none can be reached.
    pub(crate) fn without_vnodes(&self) -> Self {
        let bare = |relation: &Relation| {
            let vnodes = relation.vnodes.iter().map(|_| Arc::new(Nowhere) as Arc<dyn VnodeSource>);
            Relation { vnodes: vnodes.collect(), ..relation.clone() }
        };
        Self { known: self.known.iter().map(|(name, relation)| (name.clone(), bare(relation))).collect() }
    }

    /// The vnodes of a relation, or of one child of it.
    pub(crate) fn vnodes(&self, relation: TableUid, child: Option<TableUid>) -> Vec<Arc<dyn VnodeSource>> {
        let found = self.known.iter().find(|(_, known)| known.uids() == Some((relation, child)));
        found.map(|(_, known)| known.vnodes.clone()).unwrap_or_default()
    }

    /// Whether a plan for the one does for the other.
    pub(crate) fn plan_as(&self, other: &Self) -> bool {
        let pairs = self.known.iter().zip(&other.known);
        self.known.len() == other.known.len()
            && pairs.into_iter().all(|((name, relation), (other_name, other))| {
                name == other_name
                    && relation.vnodes.len() == other.vnodes.len()
                    && relation.database == other.database
                    && relation.kind.is_same(&other.kind)
            })
    }
}

/// A table, or its database, that a query names and that there is not, under the inner code as clients know it.
#[must_use]
pub fn no_table(code: Code, name: &ObjectName) -> Error {
    Error::text(code, format!("Fail to get table info, error: {}: {name}", code.message()))
}

/// The tables that a query reads, each once, in the order of their first appearance.
#[must_use]
pub fn relations_named(query: &Query) -> Vec<ObjectName> {
    fn query_names(query: &Query, names: &mut Vec<ObjectName>) {
        set_names(&query.body, names);
    }
    fn set_names(set: &SetExpr, names: &mut Vec<ObjectName>) {
        match set {
            SetExpr::Select(select) => select_names(select, names),
            SetExpr::Union { left, right, .. } => {
                set_names(left, names);
                set_names(right, names);
            }
            SetExpr::Nested(query) => query_names(query, names),
        }
    }
    fn select_names(select: &Select, names: &mut Vec<ObjectName>) {
        if let Some(from) = &select.from {
            table_names(from, names);
        }
    }
    fn table_names(table: &TableRef, names: &mut Vec<ObjectName>) {
        match table {
            TableRef::Table { name, .. } => {
                if !names.contains(name) {
                    names.push(name.clone());
                }
            }
            TableRef::Subquery { query, .. } => query_names(query, names),
            TableRef::Join { left, right, .. } => {
                table_names(left, names);
                table_names(right, names);
            }
        }
    }
    let mut names = Vec::new();
    query_names(query, &mut names);
    names
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputColumn {
    /// Alias, column name, or source text; names may repeat.
    pub name: String,
    /// Its type. Tells VARCHAR from NCHAR, which Arrow does not.
    pub data_type: DataType,
    /// Unit of TIMESTAMP values.
    pub precision: Precision,
}

/// A planned query.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(crate) logical: LogicalPlan,
    pub(crate) columns: Vec<OutputColumn>,
    /// Most vnodes that one of its scans reads.
    pub(crate) vnodes: usize,
    /// Whether it holds its statement's time or a random generator, and so must not be cached.
    pub(crate) single_use: bool,
}

impl Plan {
    /// Columns of the result.
    #[must_use]
    pub fn columns(&self) -> &[OutputColumn] {
        &self.columns
    }
}

/// Plans a query.
pub fn plan(query: &Query, relations: &Relations, session: &Session) -> Result<Plan> {
    let cx = Context::new(relations, session);
    let planned = union::plan_query(&cx, query)?;
    let columns = planned
        .columns
        .iter()
        .map(|c| OutputColumn { name: c.name.clone(), data_type: c.ty.declared(), precision: c.ty.precision })
        .collect();
    let logical = output::print_json_members(planned)?;
    Ok(Plan { logical, columns, vnodes: cx.vnodes.get(), single_use: cx.single_use.get() })
}

/// What planning shares from the outermost query to the innermost.
pub(crate) struct Context<'a> {
    pub(crate) relations: &'a Relations,
    pub(crate) session: &'a Session,
    counter: Cell<usize>,
    /// Parts of expressions that were copied.
    copied: Cell<usize>,
    pub(crate) vnodes: Cell<usize>,
    single_use: Cell<bool>,
    /// Nesting level of the query being planned: 1 for the outermost.
    depth: Cell<usize>,
    /// Parts of conditions that may still be shown to DataFusion one by one.
    parts: Cell<usize>,
}

/// Parts of expressions that one statement may have copied. Some forms hold an operand twice (`BETWEEN`, `NULLIF`), and
/// the plan doubles with each that stands in the other.
const COPIED_MAX: usize = 1 << 16;

impl<'a> Context<'a> {
    pub(crate) fn new(relations: &'a Relations, session: &'a Session) -> Self {
        Self {
            relations,
            session,
            counter: Cell::new(0),
            copied: Cell::new(0),
            vnodes: Cell::new(0),
            single_use: Cell::new(false),
            depth: Cell::new(0),
            parts: Cell::new(conditions::PARTS_MAX),
        }
    }

    /// `value` for another place in the plan: every second use of a bound operand goes through here. Columns and
    /// literals are free.
    ///
    /// # Errors
    /// 0x2600 where copies outgrow the statement.
    pub(crate) fn copy(&self, value: &Typed) -> Result<Typed> {
        let mut parts = 0;
        value
            .expr
            .apply(|_| {
                parts += 1;
                Ok(TreeNodeRecursion::Continue)
            })
            .map_err(error::from_datafusion)?;
        self.copied.set(self.copied.get().saturating_add(parts - 1));
        if self.copied.get() > COPIED_MAX {
            return Err(Error::text(
                Code::Syntax,
                "expression too complex: BETWEEN, IN, CASE or NULLIF stand too deep in each other; compute the inner \
                 value in a subquery",
            ));
        }
        Ok(value.clone())
    }

    /// The statement's start, for what stays in the plan.
    pub(crate) fn now_ns(&self) -> i64 {
        self.forbid_caching();
        self.session.now_ns
    }

    /// Keeps the plan out of the plan cache.
    pub(crate) fn forbid_caching(&self) {
        self.single_use.set(true);
    }

    /// A number that no other part of the plan has.
    pub(crate) fn unique(&self) -> usize {
        let number = self.counter.get();
        self.counter.set(number + 1);
        number
    }
}
