//! Calls of scalar, aggregate, window and set-returning functions.

use sqlparser::ast::{
    self, DuplicateTreatment, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments,
    OrderByExpr, WindowType,
};

use super::{Binder, settled, sort_key, split_name};
use crate::catalog::datum::Datum;
use crate::catalog::functions::{ANY, ELEMENT, FIRST, Function};
use crate::catalog::plan::{
    Aggregate, AggregateFunction, Computed, Expr, Form, Kind, Operator, SetCall, SetFunction, SortKey,
    Window, WindowFunction,
};
use crate::catalog::types::{
    self, ANYARRAY, BOOL, Class, FLOAT8, INT4, INT8, OID, Oid, RECORD, REGCLASS, TEXT, TEXT_ARRAY, UNKNOWN,
};
use crate::errors::{PgError, PgResult};

/// The functions whose arguments are brought to one type.
const UNIFORM: [&str; 8] = ["+", "-", "*", "/", "%", "mod", "greatest", "least"];

/// A call that returns a set, with the names and types of its columns.
type SetColumns = (SetCall, Vec<(String, Oid)>);

impl Binder {
    pub(super) fn function(&mut self, function: &ast::Function) -> PgResult<Expr> {
        let (_, name) = split_name(&function.name);
        if let FunctionArguments::Subquery(query) = &function.args {
            return self.subquery(if name == "array" { Form::Array } else { Form::Scalar }, query);
        }
        let arguments = call_arguments(function).into_iter().map(|argument| self.expr(argument));
        let arguments = arguments.collect::<PgResult<Vec<_>>>()?;
        if let Some(over) = &function.over {
            return self.window(&name, function, over, &arguments);
        }
        if let Some((aggregate, ty)) = self.aggregate(&name, function, &arguments)? {
            let computed = self.computed(&name)?;
            computed.aggregates.push(aggregate);
            return Ok(Expr::column(computed.slot, computed.aggregates.len() - 1, ty));
        }
        if let Some((call, columns)) = self.set_call(&name, &arguments)? {
            let ty = if let [(_, ty)] = columns.as_slice() { *ty } else { RECORD };
            let computed = self.computed(&name)?;
            computed.sets.push(call);
            return Ok(Expr::column(computed.set_slot(), computed.sets.len() - 1, ty));
        }
        self.call(&name, arguments)
    }

    fn computed(&mut self, name: &str) -> PgResult<&mut Computed> {
        let misplaced = || PgError::new("42803", format!("{name} is not allowed in this clause"));
        self.scope()?.computed.as_mut().ok_or_else(misplaced)
    }

    pub(super) fn call_with(&mut self, name: &str, arguments: &[&ast::Expr]) -> PgResult<Expr> {
        let arguments = arguments.iter().map(|argument| self.expr(argument)).collect::<PgResult<_>>()?;
        self.call(name, arguments)
    }

    /// A scalar function or operator.
    pub(super) fn call(&mut self, name: &str, mut arguments: Vec<Expr>) -> PgResult<Expr> {
        match (name, arguments.as_slice()) {
            ("coalesce", _) => {
                let (arguments, ty) = self.unify(arguments)?;
                return Ok(Expr::new(Kind::Coalesce(arguments), ty));
            }
            ("nullif", [value, other]) => return self.null_if(value.clone(), other.clone()),
            ("array_cat" | "array_append", [_, _]) => return self.array_concat(name, arguments),
            _ if UNIFORM.contains(&name) => arguments = self.unify(arguments)?.0,
            _ => {}
        }
        let Some(function) = Function::find(name).filter(|function| arguments.len() >= function.required)
        else {
            return Ok(
                self.missing(format!("the function or operator {name} with {} arguments", arguments.len()))
            );
        };
        self.reads |= function.reads;
        for (index, argument) in arguments.iter_mut().enumerate() {
            if function.reads != 0 {
                self.note_table_name(argument);
            }
            let ty = match function.arguments.get(index).copied().unwrap_or(ANY) {
                ANYARRAY if argument.ty == UNKNOWN => TEXT_ARRAY,
                ANY | ANYARRAY => settled(argument.ty),
                ty => ty,
            };
            *argument = self.coerce(argument.clone(), ty)?;
        }
        let first = arguments.first().map_or(TEXT, |first| first.ty);
        let ty = match function.result {
            FIRST => first,
            ELEMENT => types::element(first).unwrap_or(TEXT),
            ty => ty,
        };
        Ok(call_of(function, arguments, ty))
    }

    fn null_if(&mut self, value: Expr, other: Expr) -> PgResult<Expr> {
        let ty = if value.ty == UNKNOWN { settled(other.ty) } else { value.ty };
        let value = self.coerce(value, ty)?;
        let is_equal = self.compare(Operator::Equal.into(), [value.clone(), other])?;
        let branches =
            vec![[is_equal, Expr::constant(Datum::Null, ty)], [Expr::constant(true.into(), BOOL), value]];
        Ok(Expr::new(Kind::Case(branches), ty))
    }

    /// Each operand is an array or an element. One without a type is an array, unless it is appended.
    fn array_concat(&mut self, name: &str, operands: Vec<Expr>) -> PgResult<Expr> {
        let element = operands.iter().find_map(|operand| types::element(operand.ty)).unwrap_or(TEXT);
        let array = types::array_of(element);
        let coerced = operands.into_iter().map(|operand| {
            let is_array =
                types::element(operand.ty).is_some() || (operand.ty == UNKNOWN && name == "array_cat");
            self.coerce(operand, if is_array { array } else { element })
        });
        let operands = coerced.collect::<PgResult<_>>()?;
        Ok(match Function::find(name) {
            Some(function) => call_of(function, operands, array),
            None => self.missing(name.to_owned()),
        })
    }

    /// A field of the record that `_pg_expandarray` gives. Clients expand only the positions of an index's columns.
    pub(super) fn expanded_field(&mut self, record: Expr, field: &str) -> PgResult<Expr> {
        let Some(index) = ["x", "n"].iter().position(|name| *name == field) else {
            return Ok(self.missing(format!("the field {field}")));
        };
        let fields = Expr { ty: types::array_of(INT4), ..record };
        self.call("[]", vec![fields, Expr::constant((index + 1).into(), INT4)])
    }

    /// `None` if the function returns no set.
    pub(super) fn set_call(&mut self, name: &str, arguments: &[Expr]) -> PgResult<Option<SetColumns>> {
        let first = arguments.first().map_or(UNKNOWN, |first| first.ty);
        let array = if first == UNKNOWN { TEXT_ARRAY } else { first };
        let element = types::element(array).unwrap_or(TEXT);
        let counter = if arguments.iter().any(|argument| argument.ty == INT8) { INT8 } else { INT4 };
        let acl = vec![("grantor", OID), ("grantee", OID), ("privilege_type", TEXT), ("is_grantable", BOOL)];
        let (function, types, columns) = match (name, arguments.len()) {
            ("generate_series", 2 | 3) => (SetFunction::Series, vec![counter; 3], vec![(name, counter)]),
            ("unnest", 1) => (SetFunction::Unnest, vec![array], vec![(name, element)]),
            ("generate_subscripts", 2) => (SetFunction::Subscripts, vec![array, INT4], vec![(name, INT4)]),
            ("_pg_expandarray", 1) if types::class(element) == Class::Int => {
                (SetFunction::Expand, vec![array], vec![("x", element), ("n", INT4)])
            }
            ("pg_partition_ancestors", _) => (SetFunction::Empty, Vec::new(), vec![("relid", REGCLASS)]),
            ("aclexplode", _) => (SetFunction::Empty, Vec::new(), acl),
            ("pg_options_to_table", _) => {
                (SetFunction::Empty, Vec::new(), vec![("option_name", TEXT), ("option_value", TEXT)])
            }
            _ => return Ok(None),
        };
        let arguments = arguments.iter().zip(types).map(|(argument, ty)| self.coerce(argument.clone(), ty));
        let call = SetCall { function, arguments: arguments.collect::<PgResult<_>>()? };
        Ok(Some((call, columns.into_iter().map(|(name, ty)| (name.to_owned(), ty)).collect())))
    }

    /// The call and the type of its result. `None` if the function is no aggregate.
    fn aggregate(
        &mut self,
        name: &str,
        call: &ast::Function,
        arguments: &[Expr],
    ) -> PgResult<Option<(Aggregate, Oid)>> {
        use AggregateFunction as A;
        let first = arguments.first().map_or(BOOL, |first| settled(first.ty));
        let total = if types::class(first) == Class::Int { INT8 } else { FLOAT8 };
        let mut inputs = arguments.to_vec();
        let (function, input, result) = match (name, arguments.len()) {
            ("count", 0 | 1) => (A::Count, first, INT8),
            ("sum", 1) => (A::Sum, total, total),
            ("min", 1) => (A::Min, first, first),
            ("max", 1) => (A::Max, first, first),
            ("bool_and" | "every", 1) => (A::Min, BOOL, BOOL),
            ("bool_or", 1) => (A::Max, BOOL, BOOL),
            ("array_agg", 1) => (A::Array, first, types::array_of(first)),
            ("string_agg", 2) => (A::Text, TEXT, TEXT),
            ("avg" | "json_agg" | "jsonb_agg" | "json_object_agg" | "jsonb_object_agg", _) => {
                inputs = vec![self.missing(format!("the aggregate {name}"))];
                (A::Min, TEXT, TEXT)
            }
            _ => return Ok(None),
        };
        if inputs.is_empty() {
            inputs.push(Expr::constant(true.into(), BOOL));
        }
        let mut inputs =
            inputs.into_iter().map(|expr| self.coerce(expr, input)).collect::<PgResult<Vec<_>>>()?;
        let (mut order, mut is_distinct) = (Vec::new(), false);
        if let FunctionArguments::List(list) = &call.args {
            is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
            for clause in &list.clauses {
                if let FunctionArgumentClause::OrderBy(keys) = clause {
                    order = self.sort_keys(keys, &mut inputs)?;
                }
            }
        }
        let filter = call.filter.iter().map(|filter| self.typed(filter, BOOL)).collect::<PgResult<_>>()?;
        Ok(Some((Aggregate { function, inputs, order, is_distinct, filter }, result)))
    }

    /// Adds the values of `keys` to `values`.
    fn sort_keys(&mut self, keys: &[OrderByExpr], values: &mut Vec<Expr>) -> PgResult<Vec<SortKey>> {
        let mut order = Vec::new();
        for key in keys {
            order.push(sort_key(key, values.len()));
            values.push(self.expr(&key.expr)?);
        }
        Ok(order)
    }

    fn window(
        &mut self,
        name: &str,
        call: &ast::Function,
        over: &WindowType,
        arguments: &[Expr],
    ) -> PgResult<Expr> {
        let WindowType::WindowSpec(ast::WindowSpec {
            window_name: None,
            partition_by,
            order_by,
            window_frame,
        }) = over
        else {
            return Ok(self.missing("a named window".to_owned()));
        };
        let (function, ty) = match (name, self.aggregate(name, call, arguments)?) {
            ("row_number", _) => (WindowFunction::RowNumber, INT8),
            ("rank", _) => (WindowFunction::Rank, INT8),
            ("dense_rank", _) => (WindowFunction::DenseRank, INT8),
            (_, Some((aggregate, ty))) if order_by.is_empty() && window_frame.is_none() => {
                (WindowFunction::Aggregate(aggregate), ty)
            }
            _ => return Ok(self.missing(format!("{name} over this window"))),
        };
        let partition_by = self.exprs(partition_by)?;
        let mut sort_values = Vec::new();
        let order = self.sort_keys(order_by, &mut sort_values)?;
        let computed = self.computed(name)?;
        computed.windows.push(Window { function, partition_by, sort_values, order });
        Ok(Expr::column(computed.window_slot(), computed.windows.len() - 1, ty))
    }
}

fn call_of(function: &'static Function, arguments: Vec<Expr>, ty: Oid) -> Expr {
    let types = arguments.iter().map(|argument| argument.ty).collect();
    Expr::new(Kind::Call { function, arguments, types }, ty)
}

/// The arguments of a call, without `*`.
pub(super) fn call_arguments(function: &ast::Function) -> Vec<&ast::Expr> {
    match &function.args {
        FunctionArguments::List(list) => plain_arguments(&list.args),
        _ => Vec::new(),
    }
}

pub(super) fn plain_arguments(arguments: &[FunctionArg]) -> Vec<&ast::Expr> {
    let exprs = arguments.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    exprs.collect()
}
