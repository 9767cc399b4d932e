//! SELECT, and the clauses that SHOW and DELETE share with it.

use model::{Error, Result, Zone};

use super::ast::{
    Dimension, Expr, ExprKind, Field, Fill, Literal, Measurement, MeasurementName, Order, Page, Place,
    Select, SelectInto, Source, Statement, Target,
};
use super::lexer::Token;
use super::parser::{Parser, error};
use super::refusal;

impl Parser<'_> {
    pub(super) fn select_statement(&mut self) -> Result<Statement> {
        let mut select = self.select_list()?;
        let target = self.after("INTO", Self::target)?;
        select.has_target = target.is_some();
        self.after_select_list(&mut select)?;
        Ok(match target {
            Some(target) => Statement::SelectInto(Box::new(SelectInto { target, select })),
            None => Statement::Select(select),
        })
    }

    fn subquery(&mut self) -> Result<Box<Select>> {
        let mut select = self.select_list()?;
        self.refuse_target()?;
        self.after_select_list(&mut select).map(|()| select)
    }

    /// Reads from `FROM` on.
    pub(super) fn after_select_list(&mut self, select: &mut Select) -> Result<()> {
        // Subqueries recurse through this function, so the other clauses stay out of its stack frame.
        self.expect("FROM")?;
        select.sources = self.list(Self::source)?;
        self.after_sources(select)
    }

    /// A statement that has only its fields so far.
    pub(super) fn select_list(&mut self) -> Result<Box<Select>> {
        let place = self.place();
        self.expect("SELECT")?;
        self.is_in_select_list = true;
        let fields = self.list(Self::field)?;
        self.is_in_select_list = false;
        Ok(Box::new(Select {
            fields,
            has_target: false,
            sources: Vec::new(),
            condition: None,
            dimensions: Vec::new(),
            fill: Fill::Null,
            order: None,
            rows: Page::default(),
            series: Page::default(),
            zone: None,
            place,
        }))
    }

    fn after_sources(&mut self, select: &mut Select) -> Result<()> {
        select.condition = self.after("WHERE", Self::expression)?;
        if self.take("GROUP") {
            self.expect("BY")?;
            select.dimensions = self.list(Self::item)?.into_iter().map(dimension).collect();
        }
        select.fill = self.option("fill")?.map_or(Ok(Fill::Null), fill)?;
        select.order = self.after("ORDER", Self::order)?;
        select.rows = self.page("LIMIT", "OFFSET")?;
        select.series = self.page("SLIMIT", "SOFFSET")?;
        select.zone = self.option("tz")?.map(zone).transpose()?;
        Ok(())
    }

    fn field(&mut self) -> Result<Field> {
        Ok(Field { expr: self.item()?, alias: self.after("AS", Self::name)? })
    }

    /// Reads what follows `INTO`.
    pub(super) fn target(&mut self) -> Result<Target> {
        let (place, first) = (self.place(), self.name()?);
        let mut path = self.path(first)?;
        if matches!(path.last(), Some(None)) {
            if !self.take(":") {
                return Err(self.unexpected("identifier"));
            }
            self.expect("MEASUREMENT")?;
        }
        let mut part = || path.pop().flatten().filter(|part| !part.is_empty());
        let (name, policy, database) = (part(), part(), part());
        Ok(Target { database, policy, name, place })
    }

    /// InfluxDB ignores the INTO of a subquery, and writes nothing.
    fn refuse_target(&mut self) -> Result<()> {
        if let Some(target) = self.after("INTO", Self::target)? {
            self.refusal = Some(refusal::subquery_into(target.place));
        }
        Ok(())
    }

    fn source(&mut self) -> Result<Source> {
        if !self.take("(") {
            return self.measurement().map(Source::Measurement);
        }
        self.open()?;
        self.subqueries += 1;
        let select = self.subquery()?;
        self.subqueries -= 1;
        self.close().map(|()| Source::Subquery(select))
    }

    pub(super) fn measurement(&mut self) -> Result<Measurement> {
        let (place, mut path) = (self.place(), Vec::new());
        if !self.is_at_regex() {
            let first = self.name()?;
            path = self.path(first)?;
        }
        let name = match path.pop().flatten() {
            Some(name) => MeasurementName::Exact(name),
            None if self.is_at_regex() => MeasurementName::Regex(self.regex()?),
            None => return Err(self.unexpected("identifier")),
        };
        let policy = path.pop().flatten().filter(|policy| !policy.is_empty());
        let database = path.pop().flatten().filter(|database| !database.is_empty());
        Ok(Measurement { database, policy, name, place })
    }

    /// The argument of `fill(..)` or `tz(..)`, if that comes next. These words are not keywords.
    fn option(&mut self, word: &str) -> Result<Option<Expr>> {
        if !matches!(&self.token, Token::Name(name) if name.eq_ignore_ascii_case(word)) {
            return Ok(None);
        }
        self.advance();
        self.expect("(")?;
        let argument = self.expression()?;
        self.expect(")").map(|()| Some(argument))
    }

    /// Reads what follows `ORDER`.
    pub(super) fn order(&mut self) -> Result<Order> {
        self.expect("BY")?;
        let place = self.place();
        let is_time = match self.token {
            Token::Fixed("ASC" | "DESC") => true,
            Token::Name(_) => self.name()? == "time",
            _ => return Err(self.unexpected("identifier, ASC, DESC")),
        };
        let order = if !self.take("ASC") && self.take("DESC") { Order::Descending } else { Order::Ascending };
        if !is_time || self.is_at(",") {
            let hint = "use top() or bottom(), or SQL, which sorts by any column";
            return Err(error("only ORDER BY time supported at this time", place, hint));
        }
        Ok(order)
    }

    pub(super) fn page(&mut self, limit: &str, offset: &str) -> Result<Page> {
        let limit = self.after(limit, Self::count)?.filter(|limit| *limit > 0);
        Ok(Page { limit, offset: self.after(offset, Self::count)?.unwrap_or(0) })
    }
}

fn dimension(Expr { kind, place }: Expr) -> Dimension {
    match kind {
        ExprKind::Call { name, arguments } if name == "time" => Dimension::Time { arguments, place },
        ExprKind::Name { name, .. } if !name.eq_ignore_ascii_case("time") => Dimension::Tag(name),
        ExprKind::Regex(regex) => Dimension::Regex(regex),
        ExprKind::Wildcard(_) => Dimension::All,
        kind => Dimension::Invalid(Expr { kind, place }),
    }
}

fn fill(Expr { kind, place }: Expr) -> Result<Fill> {
    let word = match &kind {
        ExprKind::Literal(Literal::Integer(value)) => return Ok(Fill::Integer(*value)),
        ExprKind::Literal(Literal::Float(value)) => return Ok(Fill::Float(*value)),
        ExprKind::Name { name, cast: None } => name.as_str(),
        _ => "",
    };
    match word {
        "null" => Ok(Fill::Null),
        "none" => Ok(Fill::None),
        "previous" => Ok(Fill::Previous),
        "linear" => Ok(Fill::Linear),
        _ => Err(error(
            "expected number argument in fill()",
            place,
            "use a number, null, none, previous or linear",
        )),
    }
}

fn zone(Expr { kind, place }: Expr) -> Result<String> {
    let ExprKind::Literal(Literal::String(name)) = kind else {
        return Err(zone_error("expected string argument in tz()", place));
    };
    if name.is_empty() {
        return Ok("UTC".to_owned());
    }
    // InfluxDB takes no offsets such as `+02:00`.
    if name.starts_with(['+', '-']) || Zone::parse(&name).is_none() {
        return Err(zone_error(&format!("unable to find time zone {name}"), place));
    }
    Ok(name)
}

fn zone_error(problem: &str, place: Place) -> Error {
    error(problem, place, "name a zone in single quotes, as in tz('Europe/Berlin')")
}
