//! The condition of DELETE: one range of time and a condition on tags and names.

use compute::error::from_datafusion;
use compute::expr::{Typed, conjuncts};
use compute::operator::scan::{Reading, VnodeTable};
use compute::session::Session;
use compute::source::{Relation, RelationKind, TableFilter, TimeRange};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr as DfExpr, LogicalPlan};
use datafusion::scalar::ScalarValue;
use model::{Code, DataType, Error, Precision, Result, StableInfo, Value};
use sql::ast::{BinaryOp, Expr};
use sql::binding::{Argument, SqlType};

use crate::binder::scope::Scope;
use crate::binder::visit::{any, is_counter_event, walk};
use crate::binder::{BindContext, Binder, Clause};
use crate::plan::from::vnode_table;

const NOTHING: DeletePlan = DeletePlan {
    range: TimeRange { first: i64::MAX, last_inclusive: i64::MIN },
    children: None,
    if_selected: None,
};

const NUMBER_REGEX: &str = "^ *[-+]?[0-9.]+([eE][-+]?[0-9]+)? *$";

/// What a DELETE takes.
#[derive(Clone, Debug)]
pub struct DeletePlan {
    /// Timestamps; empty where the condition holds for none.
    pub range: TimeRange,
    /// The condition on the children of a super table, or on the one child. All are meant where it is absent.
    pub children: Option<TableFilter>,
    /// The refusal of a condition on one child that compares a number with other text. It applies only if the condition
    /// holds, since otherwise nothing is at stake.
    pub if_selected: Option<Error>,
}

/// Reads the condition of `DELETE FROM relation WHERE filter`.
///
/// # Errors
/// [`Code::DeleteWhere`] for anything but one range of time, conditions on tags and names of child tables joined by
/// AND, and constants; and for a number that is compared with text that is none. In SELECT `'2x'` counts as 2, and NOT
/// holds for the NULL of `'x'`, which here would take rows that nobody meant.
pub fn plan_delete(filter: Option<&Expr>, relation: &Relation, session: &Session) -> Result<DeletePlan> {
    let cx = BindContext::new(session);
    let (source, table) = vnode_table(relation, 0, Reading::Rows)?;
    let Some(filter) = filter else {
        return Ok(DeletePlan { range: TimeRange::ALL, children: None, if_selected: None });
    };
    if any(filter, |part| matches!(part, Expr::Subquery { .. } | Expr::Over { .. })) {
        return Err(Error::of(Code::DeleteWhere).hint("a subquery or OVER cannot select rows to delete"));
    }
    if any(filter, is_counter_event) {
        let hint = "select the timestamps of the rows with COUNTER_EVENT, and delete each by its timestamp";
        return Err(Error::of(Code::DeleteWhere).hint(hint));
    }
    let if_selected = match refuse_text_for_numbers(filter, relation) {
        Err(error) if matches!(relation.kind, RelationKind::Stable(_)) => return Err(error),
        checked => checked.err(),
    };
    let scope = Scope { tables: vec![table], driving: Some(0), ..Scope::default() };
    let bound = Binder::rows(&cx, &scope, Clause::Where).condition(filter, true)?;
    if bound.is_volatile() {
        return Err(Error::of(Code::DeleteWhere).hint("RAND cannot select rows to delete"));
    }
    let mut parts = Vec::new();
    conjuncts(&bound, &mut parts);
    let mut conditions: Vec<&DfExpr> = Vec::with_capacity(parts.len());
    for part in parts {
        if !part.column_refs().is_empty() {
            conditions.push(part);
        } else if !holds(part)? {
            return Ok(NOTHING);
        }
    }
    Ok(DeletePlan { if_selected, ..selection(&source, &conditions, relation)? })
}

/// Makes a condition of the dialect compare as standard SQL does where the dialect would take more rows: LIKE respects case,
/// NOT does not hold for NULL, `'5th'` does not count as 5, and `'true'` is true.
pub fn use_standard_comparisons(filter: &mut Expr, relation: &Relation) {
    let take = |expr: &mut Expr| std::mem::replace(expr, Expr::Literal(Value::Null));
    let mut parts = vec![(filter, false)];
    while let Some((part, mut is_negated)) = parts.pop() {
        while let Expr::Not(inner) = part {
            *part = take(inner);
            is_negated = !is_negated;
        }
        if is_negated {
            negate(part);
        }
        read_booleans(part, relation);
        if let Some(tag) = text_beside_number(part, relation).cloned() {
            let pattern = Box::new(Expr::Literal(Value::Text(NUMBER_REGEX.to_owned())));
            let left = Box::new(Expr::Match { expr: Box::new(tag), negated: false, pattern });
            *part = Expr::Binary { left, op: BinaryOp::And, right: Box::new(take(part)) };
        } else if let Expr::Like { expr, negated, pattern } = part
            && let Expr::Literal(Value::Text(like)) = &**pattern
        {
            let pattern = Box::new(Expr::Literal(Value::Text(like_as_regex(like))));
            *part = Expr::Match { expr: Box::new(take(expr)), negated: *negated, pattern };
        } else if let Expr::Binary { left, op: BinaryOp::And | BinaryOp::Or, right } = part {
            parts.extend([(&mut **left, is_negated), (&mut **right, is_negated)]);
        }
    }
}

/// Turns the outermost operator into its opposite. The caller negates the operands of AND and OR.
fn negate(condition: &mut Expr) {
    use BinaryOp::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    match condition {
        Expr::Binary { op, .. } if is_comparison(*op) || matches!(*op, And | Or) => {
            *op = match *op {
                And => Or,
                Or => And,
                Eq => NotEq,
                NotEq => Eq,
                Lt => GtEq,
                LtEq => Gt,
                Gt => LtEq,
                _ => Lt,
            };
        }
        Expr::Between { negated, .. }
        | Expr::InList { negated, .. }
        | Expr::IsNull { negated, .. }
        | Expr::Like { negated, .. }
        | Expr::Match { negated, .. } => *negated = !*negated,
        other => {
            let left = Box::new(std::mem::replace(other, Expr::Literal(Value::Null)));
            *other = Expr::Binary { left, op: Eq, right: Box::new(Expr::Literal(Value::Bool(false))) };
        }
    }
}

/// Reads the text that `condition` compares with a BOOL tag. The dialect lacks spellings such as `'t'` and `'yes'`.
fn read_booleans(condition: &mut Expr, relation: &Relation) {
    let (RelationKind::Stable(stable) | RelationKind::Child { stable, .. }) = &relation.kind else { return };
    let operands: Vec<&mut Expr> = match condition {
        Expr::Binary { left, op, right } if is_comparison(*op) => vec![&mut **left, &mut **right],
        Expr::Between { expr, low, high, .. } => vec![&mut **expr, &mut **low, &mut **high],
        Expr::InList { expr, list, .. } => std::iter::once(&mut **expr).chain(list).collect(),
        _ => return,
    };
    let is_bool =
        |name: &str| stable.schema.tag(name).is_some_and(|(_, tag)| tag.data_type == DataType::Bool);
    if !operands.iter().any(|operand| matches!(&**operand, Expr::Column { name, .. } if is_bool(name))) {
        return;
    }
    for operand in operands {
        if let Expr::Literal(Value::Text(text)) = &*operand {
            let value = match Argument::Text(text.clone()).cast(SqlType::Bool) {
                Ok(Argument::Bool(flag)) => Value::Bool(flag),
                _ => Value::Null,
            };
            *operand = Expr::Literal(value);
        }
    }
}

/// The text tag or `tbname` that `condition` compares with a number.
fn text_beside_number<'e>(condition: &'e Expr, relation: &Relation) -> Option<&'e Expr> {
    let (RelationKind::Stable(stable) | RelationKind::Child { stable, .. }) = &relation.kind else {
        return None;
    };
    let operands: Vec<&Expr> = match condition {
        Expr::Binary { left, op, right } if is_comparison(*op) => vec![&**left, &**right],
        Expr::Between { expr, low, high, .. } => vec![&**expr, &**low, &**high],
        Expr::InList { expr, list, .. } => std::iter::once(&**expr).chain(list).collect(),
        _ => return None,
    };
    let has_number = operands.iter().any(|operand| match operand {
        Expr::Literal(value) => !matches!(value, Value::Text(_) | Value::Null),
        other => matches!(other, Expr::Negate(_) | Expr::LongNumber { .. }),
    });
    let is_text = |name: &str| {
        name == "tbname" || stable.schema.tag(name).is_some_and(|(_, tag)| tag.data_type.is_string())
    };
    operands
        .into_iter()
        .find(|operand| has_number && matches!(operand, Expr::Column { name, .. } if is_text(name)))
}

/// The regular expression for a pattern of LIKE.
fn like_as_regex(like: &str) -> String {
    let (mut regex, mut chars) = (String::from("^"), like.chars());
    while let Some(c) = chars.next() {
        match c {
            '%' => regex.push_str(".*"),
            '_' => regex.push('.'),
            _ => {
                let plain = if c == '\\' { chars.next().unwrap_or(c) } else { c };
                regex.extend(r"\.+*?()|[]{}^$".contains(plain).then_some('\\'));
                regex.push(plain);
            }
        }
    }
    regex + "$"
}

/// The rows that an optimized query over `relation` returns.
///
/// # Errors
/// [`Code::DeleteWhere`] unless its scan alone selects them, by one range of time and a condition on tags and names.
pub(crate) fn delete_of_query(mut optimized: &LogicalPlan, relation: &Relation) -> Result<DeletePlan> {
    loop {
        optimized = match optimized {
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::EmptyRelation(empty) if !empty.produce_one_row => return Ok(NOTHING),
            LogicalPlan::TableScan(scan) if scan.fetch.is_none() => {
                let provider = source_as_provider(&scan.source).map_err(|_| refused())?;
                let table = provider.downcast_ref::<VnodeTable>().ok_or_else(refused)?;
                return selection(table, &Vec::from_iter(&scan.filters), relation);
            }
            _ => return Err(refused()),
        };
    }
}

fn selection(table: &VnodeTable, conditions: &[&DfExpr], relation: &Relation) -> Result<DeletePlan> {
    let definite = table.definite(conditions.iter().copied()).map_err(from_datafusion)?;
    let (range, children) = definite.ok_or_else(refused)?;
    if children.is_some() && matches!(relation.kind, RelationKind::Normal(_)) {
        return Err(refused());
    }
    Ok(DeletePlan { range, children, if_selected: None })
}

fn refused() -> Error {
    Error::of(Code::DeleteWhere).hint(
        "DELETE by a column, even one of the primary key, is not supported: filter only on a primary timestamp range \
         (ts >= .. AND ts < ..) and on the tags of a super table",
    )
}

fn refuse_text_for_numbers(filter: &Expr, relation: &Relation) -> Result<()> {
    let (RelationKind::Stable(stable) | RelationKind::Child { stable, .. }) = &relation.kind else {
        return Ok(());
    };
    let check = |a: &Expr, b: &Expr| -> Result<()> {
        for (column, value) in [(a, b), (b, a)] {
            if let (Some((name, data_type)), Expr::Literal(Value::Text(text)) | Expr::HexText(text)) =
                (number_tag(column, stable), value)
                && text.trim().parse::<f64>().is_err()
            {
                let what = format_args!("'{text}' is not a number, and {name} is of type {data_type}");
                return Err(Error::with(Code::DeleteWhere, what).hint("write a number"));
            }
        }
        Ok(())
    };
    let mut found = Ok(());
    walk(filter, &mut |expr| {
        if found.is_ok() {
            found = match expr {
                Expr::Binary { left, op, right } if is_comparison(*op) => check(left, right),
                Expr::Between { expr, low, high, .. } => check(expr, low).and_then(|()| check(expr, high)),
                Expr::InList { expr, list, .. } => list.iter().try_for_each(|item| check(expr, item)),
                _ => Ok(()),
            };
        }
        found.is_ok()
    });
    found
}

/// Name and type of the tag that an expression is, where that is a number.
fn number_tag<'a>(expr: &'a Expr, stable: &StableInfo) -> Option<(&'a str, DataType)> {
    let Expr::Column { name, .. } = expr else { return None };
    let (_, tag) = stable.schema.tag(name)?;
    tag.data_type.arrow(Precision::Ms).is_numeric().then_some((name, tag.data_type))
}

const fn is_comparison(op: BinaryOp) -> bool {
    matches!(
        op,
        BinaryOp::Eq | BinaryOp::NotEq | BinaryOp::Lt | BinaryOp::LtEq | BinaryOp::Gt | BinaryOp::GtEq
    )
}

/// Whether a condition without columns holds.
fn holds(constant: &DfExpr) -> Result<bool> {
    let folded = Typed::bool(constant.clone()).folded()?;
    Ok(matches!(folded.constant(), Some(ScalarValue::Boolean(Some(true)))))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use compute::source::ScanColumn;
    use model::{ColumnId, DatabaseId, DatabaseInfo, DatabaseOptions, TableSchema, TableUid};
    use sql::ast::Statement;
    use sql::parser::parse;

    use super::*;

    fn relation() -> Relation {
        let database = DatabaseInfo {
            id: DatabaseId(1),
            name: "d".into(),
            options: DatabaseOptions::default(),
            vgroups: vec![],
            create_time_ns: 0,
            splits: model::Splits::default(),
        };
        let columns = vec![("ts".into(), DataType::Timestamp), ("v".into(), DataType::Int)];
        let stable = StableInfo {
            uid: TableUid(1),
            name: "s".into(),
            schema: Arc::new(TableSchema::new(columns, vec![("g".into(), DataType::Int)])),
            create_time_ns: 0,
            comment: None,
        };
        Relation {
            database: Arc::new(database),
            kind: RelationKind::Stable(Arc::new(stable)),
            vnodes: vec![],
        }
    }

    fn plan(condition: &str) -> Result<DeletePlan> {
        let Statement::Delete { filter, .. } = parse(&format!("delete from s {condition}"))? else {
            panic!("not a DELETE")
        };
        plan_delete(filter.as_ref(), &relation(), &Session::default())
    }

    #[test]
    fn thousands_of_conditions_on_tags() {
        let conditions = (0..3_000).map(|i| format!("g + {i} > 0")).collect::<Vec<_>>().join(" AND ");
        let test = move || assert!(plan(&format!("WHERE {conditions}")).unwrap().children.is_some());
        // As large as those of the server's workers.
        std::thread::Builder::new().stack_size(8 << 20).spawn(test).unwrap().join().unwrap();
    }

    #[test]
    fn one_range_of_time_and_conditions_on_tags() {
        let all = plan("").unwrap();
        assert!(all.range == TimeRange::ALL && all.children.is_none());
        let some = plan("where ts >= 5 and ts < 9 and g = 2").unwrap();
        assert_eq!(some.range, TimeRange { first: 5, last_inclusive: 8 });
        assert_eq!(some.children.unwrap().columns, [ScanColumn::Tag(ColumnId(3))]);
        assert!(plan("where 1 > 2").unwrap().range.is_empty());
        assert_eq!(plan("where 2 > 1").unwrap().range, TimeRange::ALL);
    }

    #[test]
    fn text_that_is_no_number_takes_no_rows() {
        for condition in
            ["g = 'typo'", "'2x' < g", "g in (1, '')", "ts > 5 and g between 1 and 'b'", "not (g <> 'a')"]
        {
            let error = plan(&format!("where {condition}")).unwrap_err();
            assert_eq!(error.code(), Code::DeleteWhere, "{condition}");
            assert!(error.to_string().contains("is not a number, and g is of type INT"), "{error}");
        }
        assert!(plan("where g = '2' or g = ' 3.0 '").unwrap().children.is_some());
    }

    #[test]
    fn nothing_else() {
        for condition in [
            "where v > 1",
            "where ts < (select now)",
            "where g in (select 1)",
            "where max(g) over () > 1",
            "where rand() < 2",
            "where g > rand()",
            "where ts = 1 or ts = 3",
            "where ts <> 5",
            "where ts = 1 or g = 2",
        ] {
            assert_eq!(plan(condition).unwrap_err().code(), Code::DeleteWhere, "{condition}");
        }
    }
}
