//! Parameterization of standard queries for the plan cache.
//!
//! A condition in the WHERE of a SELECT that reads one table holds for every scan of that table, if the query names it
//! only once. Those on the time, on `tbname` and on tags are taken out before planning, as are the child tables, and are
//! bound to the scans afterwards. All other constants stay in the query.
//!
//! Some queries get no shared plan. A join chooses its sides by the size of the scans. Subqueries in expressions,
//! recursion and series keep state in their operators. `time_bucket_gapfill` takes its bounds from WHERE.
//! A query with `consumption` or `increase` keeps its conditions, because the planner shifts those on the time.

mod conditions;
mod time_bounds;

use compute::function::counter::shifts_times;
use compute::operator::scan::ScanParameters;
use compute::session::Session;
use compute::source::{Relation, RelationKind, Relations};
use model::TableUid;
use sql::ast::{ObjectName, StandardQuery};
use sql::visitor::{Node, for_each_expr};
use sqlparser::ast::{
    self, Expr, FunctionArguments, Select, SelectItem, SetExpr, SetOperator, TableAlias, TableFactor,
    TableWithJoins,
};

pub use conditions::SoleChild;

use super::literals::string;
use super::names::{folded, folded_parts, numbered, quoted};
use super::syntax;
use super::types::TimeTypes;
use crate::plan::parameterize::placeholder_child;
use conditions::Extractor;

/// Larger queries are not cached, which bounds the memory of the cache and the time of a lookup.
const EXPRESSIONS_MAX: usize = 4096;
const BYTES_MAX: usize = 64 << 10;

/// A query without its parameters.
pub(crate) struct Parameterized {
    pub(crate) query: sql::ast::Query,
    /// The relations of `query`, without vnodes.
    pub(crate) relations: Relations,
    /// The super tables of which one child in one vnode is read. Their rows come in time order.
    pub(crate) ordered: Vec<TableUid>,
    /// One for each of `relations`.
    pub(crate) parameters: Vec<ScanParameters>,
}

/// Takes the parameters out of `query`. `None` if it gets no shared plan.
pub(crate) fn parameterize_standard(
    query: &StandardQuery,
    relations: &Relations,
    session: &Session,
) -> Option<Parameterized> {
    let known = relations.known.as_slice();
    if known.iter().any(|(_, relation)| relation.schema().is_none()) {
        return None;
    }
    let qualifiers = Qualifiers::of_cacheable(query)?;
    let precisions = known.iter().map(|(_, relation)| relation.database.options.precision);
    let precision = precisions.min_by_key(|precision| precision.ns_per_tick()).unwrap_or(session.precision);
    let mut walk = Walk {
        written: &query.tables,
        known,
        qualifiers,
        session,
        times: TimeTypes::new(query, session.zone, precision),
        parameters: vec![ScanParameters::NONE; known.len()],
    };
    let mut shared = query.clone();
    shared.text.clear();
    shared.offset = 0;
    walk.query(&mut shared.query)?;

    let (mut bare, mut ordered) = (relations.without_vnodes(), Vec::new());
    for (index, ((name, relation), parameters)) in bare.known.iter_mut().zip(&mut walk.parameters).enumerate()
    {
        match &relation.kind {
            RelationKind::Child { table, stable } => {
                parameters.child = Some(table.uid);
                relation.kind = placeholder_child(TableUid(index as u64), stable);
                if !walk.qualifiers.has_database {
                    let placeholder = ObjectName::new(None, placeholder_name(index));
                    for table in shared.tables.iter_mut().filter(|table| **table == *name) {
                        table.clone_from(&placeholder);
                    }
                    *name = placeholder;
                }
            }
            RelationKind::Stable(stable)
                if relation.vnodes.len() == 1
                    && parameters.names.as_ref().is_some_and(|names| names.len() == 1) =>
            {
                ordered.push(stable.uid);
            }
            _ => {}
        }
    }
    Some(Parameterized { query: shared.into(), relations: bare, ordered, parameters: walk.parameters })
}

/// Whether the plan of `query` holds the statement's time. The functions that read it are replaced in the syntax tree.
pub(crate) fn reads_clock(query: &StandardQuery, session: &Session) -> bool {
    const OTHER_NS: i64 = 1_000_000_000_111_111_111;
    tells_apart(query, [0, OTHER_NS].map(|now_ns| Session { now_ns, ..session.clone() }))
}

/// As [`reads_clock`], for the name of the user.
pub(crate) fn reads_user(query: &StandardQuery, session: &Session) -> bool {
    tells_apart(query, ["one", "other"].map(|user| Session { user: user.to_owned(), ..session.clone() }))
}

/// Whether `query` is rewritten differently in the two sessions.
fn tells_apart(query: &StandardQuery, [one, other]: [Session; 2]) -> bool {
    let rewritten = |session: Session| {
        let mut tree = query.query.clone();
        let times = TimeTypes::new(query, session.zone, session.precision);
        syntax::rewrite(&mut tree, &session, times).ok().map(|()| tree)
    };
    rewritten(one).zip(rewritten(other)).is_none_or(|(one, other)| one != other)
}

fn placeholder_name(index: usize) -> String {
    numbered("child", index)
}

/// What the columns of a query are qualified with.
#[derive(Default)]
struct Qualifiers {
    tables: Vec<String>,
    /// Whether a column is written `database.table.column`. No alias can stand for that.
    has_database: bool,
    /// Whether the query calls a function that shifts its times.
    shifts_times: bool,
}

impl Qualifiers {
    /// `None` if the query is too large, or one of its expressions rules out a shared plan.
    fn of_cacheable(query: &StandardQuery) -> Option<Self> {
        let (mut found, mut is_cacheable) = (Self::default(), true);
        let (mut expressions, mut bytes) = (0, query.text.len());
        if bytes > BYTES_MAX {
            return None;
        }
        for_each_expr(Node::Query(&query.query), &mut |expr| {
            expressions += 1;
            match expr {
                Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => is_cacheable = false,
                Expr::Function(function) => {
                    let name = function.name.0.last().and_then(|part| part.as_ident());
                    found.shifts_times |= name.is_some_and(|name| shifts_times(&folded(name)));
                    is_cacheable &= !matches!(function.args, FunctionArguments::Subquery(_))
                        && !name.is_some_and(|name| name.value.eq_ignore_ascii_case("time_bucket_gapfill"));
                }
                Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                    [table, _] => found.tables.push(folded(table)),
                    _ => found.has_database = true,
                },
                // The text lacks the values of parameters.
                Expr::Value(ast::ValueWithSpan { value: ast::Value::HexStringLiteral(digits), .. }) => {
                    bytes += digits.len();
                }
                other => bytes += string(other).map_or(0, str::len),
            }
        });
        (is_cacheable && expressions <= EXPRESSIONS_MAX && bytes <= BYTES_MAX).then_some(found)
    }
}

/// Visits every SELECT of a query. Its methods return `None` for a query that gets no shared plan.
struct Walk<'a> {
    /// The tables as the query names them, with repetitions.
    written: &'a [ObjectName],
    known: &'a [(ObjectName, Relation)],
    qualifiers: Qualifiers,
    session: &'a Session,
    times: TimeTypes,
    /// One for each of `known`.
    parameters: Vec<ScanParameters>,
}

impl Walk<'_> {
    fn query(&mut self, query: &mut ast::Query) -> Option<()> {
        if let Some(with) = &mut query.with {
            for cte in &mut with.cte_tables {
                // If it hides a table, a name does not tell what it reads.
                if with.recursive || self.index_of(&[folded(&cte.alias.name)]).is_some() {
                    return None;
                }
                self.query(&mut cte.query)?;
            }
        }
        self.body(&mut query.body)
    }

    fn body(&mut self, body: &mut SetExpr) -> Option<()> {
        match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Query(query) => self.query(query),
            SetExpr::SetOperation { left, op: SetOperator::Union, right, .. } => {
                self.body(left)?;
                self.body(right)
            }
            _ => None,
        }
    }

    fn select(&mut self, select: &mut Select) -> Option<()> {
        let from = match select.from.as_mut_slice() {
            [] => return Some(()),
            [from] if from.joins.is_empty() => from,
            _ => return None,
        };
        let parts = match &mut from.relation {
            TableFactor::Derived { lateral: false, subquery, .. } => return self.query(subquery),
            TableFactor::Table { name, args: None, .. } => folded_parts(name),
            _ => return None,
        };
        // Otherwise it is a WITH query.
        let Some(index) = self.index_of(&parts) else { return Some(()) };
        let (name, relation) = self.known.get(index)?;
        if self.is_read_once(relation)
            && !self.qualifiers.shifts_times
            && let Some(extractor) = Extractor::new(from, name, relation, self.session, self.times)
            && let Some(condition) = select.selection.take()
        {
            select.selection = extractor.extract(condition, self.parameters.get_mut(index)?);
        }
        if matches!(relation.kind, RelationKind::Child { .. }) && !self.qualifiers.has_database {
            let is_qualifier = self.qualifiers.tables.contains(&name.name)
                || select.projection.iter().any(|item| matches!(item, SelectItem::QualifiedWildcard(..)));
            rename(from, index, is_qualifier.then_some(&name.name));
        }
        Some(())
    }

    /// The relation that a name of these parts means.
    fn index_of(&self, parts: &[String]) -> Option<usize> {
        let (table, rest) = parts.split_last()?;
        self.known.iter().position(|(name, _)| name.name == *table && name.database.as_ref() == rest.last())
    }

    /// Whether the query names the table once, under any of its names.
    fn is_read_once(&self, relation: &Relation) -> bool {
        let names_it = |written: &&ObjectName| {
            self.known.iter().any(|(name, other)| name == *written && other.uids() == relation.uids())
        };
        self.written.iter().filter(names_it).count() == 1
    }
}

/// Gives a child table the name of its placeholder, and the alias `qualifier` unless it has one.
fn rename(from: &mut TableWithJoins, index: usize, qualifier: Option<&String>) {
    let TableFactor::Table { name, alias, .. } = &mut from.relation else { return };
    *name = ast::ObjectName::from(vec![quoted(&placeholder_name(index))]);
    if alias.is_none() {
        *alias = qualifier.map(|name| TableAlias {
            explicit: true,
            name: quoted(name),
            columns: Vec::new(),
            at: None,
        });
    }
}
