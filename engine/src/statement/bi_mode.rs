//! TDengine's BI mode, for tools that know neither super tables nor pseudo columns.
//!
//! A super table then looks like one table with the additional tag `tbname`. The mode applies to the query that a client
//! sends, and not to the definitions of views, topics and streams or to INSERT .. SELECT.

use model::{Code, ColumnDef, ColumnId, Error, Result, StableInfo};
use query::ast::{
    At, ColumnSpec, Expr, JoinKind, ObjectName, Rewriter, Select, SelectItem, Statement, TableRef, any,
};

use crate::engine::Engine;
use crate::session::StatementContext;

const TBNAME: &str = "tbname";

/// The row that DESCRIBE adds for a super table. Its id is not shown.
pub(super) fn table_name_tag() -> ColumnDef {
    ColumnDef::tag(ColumnId::TIMESTAMP, TBNAME, model::limits::NAME_TYPE)
}

impl Engine {
    /// Makes `statement` mean what it does in BI mode.
    pub(super) fn apply_bi_mode(&self, cx: &StatementContext, statement: &mut Statement) -> Result<()> {
        match statement {
            Statement::Query(query) | Statement::Explain { query, .. } => {
                query.rewrite(&mut BiMode { catalog: &self.cache.catalog(), cx });
                Ok(())
            }
            Statement::CreateStable { columns, tags, .. } => check_names(columns).and(check_names(tags)),
            Statement::CreateTable { columns, .. } => check_names(columns),
            _ => Ok(()),
        }
    }
}

fn check_names(columns: &[ColumnSpec]) -> Result<()> {
    if columns.iter().any(|column| column.name.eq_ignore_ascii_case(TBNAME)) {
        return Err(Error::with(Code::InvalidColumn, "tbname is the table's name in BI mode")
            .hint("give the column or tag another name"));
    }
    Ok(())
}

struct BiMode<'a> {
    catalog: &'a mnode::Catalog,
    cx: &'a StatementContext,
}

impl Rewriter for BiMode<'_> {
    /// These tools quote every name.
    fn expr(&mut self, expr: &mut Expr) {
        if let Expr::Column { name, quoted, .. } = expr
            && name.eq_ignore_ascii_case(TBNAME)
        {
            name.make_ascii_lowercase();
            *quoted = false;
        }
    }

    fn select(&mut self, select: &mut Select) {
        select.tags_only |= self.may_select_only_tags(select);
        let Some(from) = &select.from else { return };
        for item in std::mem::take(&mut select.items) {
            let names = self.table_names(&item, from);
            select.items.push(item);
            select.items.extend(names);
        }
    }
}

impl BiMode<'_> {
    fn stable(&self, name: &ObjectName) -> Option<&StableInfo> {
        self.catalog.stable(self.cx.database_of(name).ok()?, &name.name).ok().map(|stable| &**stable)
    }

    /// Whether to treat `select` as SELECT TAGS. The planner still reads rows if any clause needs them. The catalog has
    /// no child tables, so each of their columns may be a tag.
    fn may_select_only_tags(&self, select: &Select) -> bool {
        let Some(TableRef::Table { name, .. }) = &select.from else { return false };
        let selects = |test: &dyn Fn(&str) -> bool| {
            let is_match = |part: &Expr| matches!(part, Expr::Column { name, .. } if test(name));
            select
                .items
                .iter()
                .any(|item| matches!(item, SelectItem::Expr { expr, .. } if any(expr, is_match)))
        };
        let schema = self.stable(name).map(|stable| &stable.schema);
        let is_data = |name: &str| schema.is_some_and(|schema| schema.columns.iter().any(|c| c.name == name));
        selects(&|_| true) && !selects(&is_data)
    }

    /// The items that follow `item`: `tbname` for each super table of a `*`, and `last(tbname)` for one of `last(*)`.
    fn table_names(&self, item: &SelectItem, from: &TableRef) -> Vec<SelectItem> {
        let (function, stars): (_, Vec<_>) = match item {
            SelectItem::Wildcard => (None, vec![None]),
            SelectItem::QualifiedWildcard(table) => (None, vec![Some(table.as_str())]),
            SelectItem::Expr { expr: Expr::Function { name, args, .. }, .. }
                if matches!(name.as_str(), "first" | "last" | "last_row") =>
            {
                (Some(name.as_str()), args.iter().filter_map(star_qualifier).collect())
            }
            SelectItem::Expr { .. } => return Vec::new(),
        };
        let is_join = matches!(from, TableRef::Join { .. });
        let tables = stars.into_iter().flat_map(|qualifier| self.stables_of_star(from, qualifier));
        tables.map(|table| table_name_item(function, is_join.then_some(table))).collect()
    }

    /// The names or aliases of the super tables whose columns `*` or `qualifier.*` selects.
    fn stables_of_star<'q>(&self, from: &'q TableRef, qualifier: Option<&str>) -> Vec<&'q str> {
        match from {
            TableRef::Table { name, alias } => {
                let called = alias.as_deref().unwrap_or(&name.name);
                let is_selected = qualifier.is_none_or(|qualifier| qualifier == called);
                Vec::from_iter((is_selected && self.stable(name).is_some()).then_some(called))
            }
            TableRef::Subquery { .. } => Vec::new(),
            TableRef::Join { left, right, kind, .. } => match (kind, qualifier) {
                (JoinKind::LeftSemi, None) => self.stables_of_star(left, None),
                (JoinKind::RightSemi, None) => self.stables_of_star(right, None),
                _ => [self.stables_of_star(left, qualifier), self.stables_of_star(right, qualifier)].concat(),
            },
        }
    }
}

/// `Some` if the argument is `*` or `t.*`.
fn star_qualifier(argument: &Expr) -> Option<Option<&str>> {
    match argument {
        Expr::Star => Some(None),
        Expr::Column { qualifier, name, quoted: false, .. } if name == "*" => Some(qualifier.as_deref()),
        _ => None,
    }
}

fn table_name_item(function: Option<&str>, table: Option<&str>) -> SelectItem {
    let (qualifier, at) = (table.map(str::to_owned), At::default());
    let column = Expr::Column { qualifier, name: TBNAME.to_owned(), quoted: false, at };
    let (expr, text) = match function {
        Some(name) => {
            (Expr::Function { name: name.to_owned(), args: vec![column], at }, format!("{name}({TBNAME})"))
        }
        None => (column, TBNAME.to_owned()),
    };
    SelectItem::Expr { expr, alias: None, text }
}
