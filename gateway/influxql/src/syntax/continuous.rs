//! CREATE CONTINUOUS QUERY, and the statement that one run of it is.

use chrono::{DateTime, SecondsFormat};
use model::Result;

use super::ast::{
    Comparison, ContinuousQuery, Dimension, Expr, ExprKind, Literal, Place, Select, SelectInto, Statement,
};
use super::lexer::Token;
use super::parser::{Parser, error};

impl Parser<'_> {
    /// Reads what follows `CREATE CONTINUOUS`.
    pub(super) fn continuous_query(&mut self) -> Result<ContinuousQuery> {
        self.expect("QUERY")?;
        let (name, database) = self.name_on_database()?;
        let (resample, mut every_ns, mut for_ns) = (self.place(), None, None);
        if self.take("RESAMPLE") {
            every_ns = self.after("EVERY", Self::resample_duration)?.flatten();
            for_ns = self.after("FOR", Self::resample_duration)?.flatten();
            if every_ns.or(for_ns).is_none() {
                return Err(self.unexpected("EVERY, FOR"));
            }
        }
        self.expect("BEGIN")?;
        let mut select = self.select_list()?;
        self.expect("INTO")?;
        let target = self.target()?;
        select.has_target = true;
        self.after_select_list(&mut select)?;
        if select.interval_ns().is_none() && select.fields.iter().any(|field| has_call(&field.expr)) {
            let hint = "add an interval, as in GROUP BY time(1h), *";
            return Err(self.unexpected("GROUP BY time(...)").hint(hint));
        }
        self.expect("END")?;
        let query = ContinuousQuery { name, database, every_ns, for_ns, into: SelectInto { target, select } };
        check_resample(&query, resample).map(|()| query)
    }

    /// Reads what follows `SHOW CONTINUOUS`.
    pub(super) fn show_continuous(&mut self) -> Result<Statement> {
        self.expect("QUERIES")?;
        if !matches!(&self.token, Token::Name(word) if word.eq_ignore_ascii_case("STATUS")) {
            return Ok(Statement::ShowContinuousQueries);
        }
        self.advance();
        Ok(Statement::ShowContinuousStatus)
    }

    /// `name ON database`.
    pub(super) fn name_on_database(&mut self) -> Result<(String, String)> {
        let name = self.name()?;
        self.expect("ON")?;
        Ok((name, self.database_name()?))
    }

    /// `0s` is the same as no duration.
    fn resample_duration(&mut self) -> Result<Option<i64>> {
        let Token::Literal(Literal::Duration(duration_ns @ 0..)) = self.token else {
            return Err(self.unexpected("duration"));
        };
        self.advance();
        Ok((duration_ns > 0).then_some(duration_ns))
    }
}

fn check_resample(query: &ContinuousQuery, place: Place) -> Result<()> {
    match (query.for_ns, query.into.select.interval_ns().max(query.every_ns)) {
        (Some(for_ns), Some(min_ns)) if for_ns < min_ns => {
            let (min, given) = (Literal::Duration(min_ns), Literal::Duration(for_ns));
            let problem = format!(
                "FOR duration must be >= GROUP BY time duration: must be a minimum of {min}, got {given}"
            );
            Err(error(problem, place, "make FOR at least as long as the interval and as EVERY"))
        }
        _ => Ok(()),
    }
}

fn has_call(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Call { .. } => true,
        ExprKind::Arithmetic { left, right, .. } => has_call(left) || has_call(right),
        _ => false,
    }
}

impl Select {
    /// The length in `GROUP BY time(..)`, if it is written as one positive duration.
    pub fn interval_ns(&self) -> Option<i64> {
        self.dimensions.iter().find_map(|dimension| {
            let Dimension::Time { arguments, .. } = dimension else { return None };
            match arguments.first()?.kind {
                ExprKind::Literal(Literal::Duration(length_ns @ 1..)) => Some(length_ns),
                _ => None,
            }
        })
    }
}

impl SelectInto {
    /// The statement for the times `start_ns..end_ns`. As in InfluxDB, they replace its own conditions on time, but not
    /// those of its subqueries.
    pub fn between(&self, start_ns: i64, end_ns: i64) -> Self {
        let (mut into, place) = (self.clone(), self.select.place);
        let node = |kind| Expr { kind, place };
        let bound = |operator, time_ns| {
            let date = DateTime::from_timestamp_nanos(time_ns).to_rfc3339_opts(SecondsFormat::AutoSi, true);
            let left = Box::new(node(ExprKind::Name { name: "time".to_owned(), cast: None }));
            let right = Box::new(node(ExprKind::Literal(Literal::String(date))));
            node(ExprKind::Comparison { operator, left, right })
        };
        let mut operands = match into.select.condition.take().and_then(without_time) {
            Some(Expr { kind: ExprKind::And(operands), .. }) => operands,
            other => other.into_iter().collect(),
        };
        operands.extend([bound(Comparison::GreaterOrEqual, start_ns), bound(Comparison::Less, end_ns)]);
        into.select.condition = Some(node(ExprKind::And(operands)));
        into
    }
}

/// The condition with each comparison of `time` taken as true. `None` if all of it is then true.
fn without_time(Expr { kind, place }: Expr) -> Option<Expr> {
    let is_time =
        |expr: &Expr| matches!(&expr.kind, ExprKind::Name { name, .. } if name.eq_ignore_ascii_case("time"));
    let kind = match kind {
        ExprKind::Comparison { left, right, .. } if is_time(&left) || is_time(&right) => return None,
        ExprKind::And(operands) => {
            let mut rest: Vec<Expr> = operands.into_iter().filter_map(without_time).collect();
            if rest.len() < 2 {
                return rest.pop();
            }
            ExprKind::And(rest)
        }
        ExprKind::Or(operands) => {
            let mut rest = Vec::new();
            for operand in operands {
                match without_time(operand)? {
                    Expr { kind: ExprKind::Or(inner), .. } => rest.extend(inner),
                    other => rest.push(other),
                }
            }
            ExprKind::Or(rest)
        }
        kind => kind,
    };
    Some(Expr { kind, place })
}
