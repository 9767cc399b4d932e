//! CREATE, REFRESH and DROP MATERIALIZED VIEW.
//!
//! The translation into a stream needs the source's schema, so the planner does it.

use model::{Code, Error, Place, Result, Zone};

use super::{NameKind, Parser, words};
use crate::ast::{
    BinaryOp, CreateMaterializedView, Expr, SelectItem, StreamStatement, ViewQuery, ViewSelect, ViewTerm,
    walk,
};
use crate::lexer::{TokenKind, with_dialect_quotes};

const FORM: &str = "write CREATE MATERIALIZED VIEW name AS SELECT time_bucket('1 hour', ts) AS ts, key, SUM(v) AS v \
    FROM table GROUP BY 1, 2";
const OPTIONS: &str =
    "the options are closed = 'left' or 'right', time_zone = 'name' and timescaledb.continuous";

/// The options in WITH.
#[derive(Default)]
struct Options {
    closes_right: Option<bool>,
    zone: Option<Zone>,
}

impl Parser<'_> {
    /// A statement on a materialized view, if one begins here.
    pub(super) fn materialized_view_statement(&mut self) -> Result<Option<StreamStatement>> {
        let or_replace = self.take_words(&["CREATE", "OR", "REPLACE", "MATERIALIZED", "VIEW"]);
        let statement = if or_replace || self.take_words(&["CREATE", "MATERIALIZED", "VIEW"]) {
            StreamStatement::CreateView(Box::new(self.create_materialized_view(or_replace)?))
        } else if self.take_words(&["REFRESH", "MATERIALIZED", "VIEW"]) {
            // Alone, the word is the view's name.
            if matches!(self.peek_at(1).kind, TokenKind::Word | TokenKind::Quoted) {
                self.take_word("CONCURRENTLY");
            }
            let name = self.object_name(NameKind::Table)?;
            self.take_words(&["WITH", "DATA"]);
            StreamStatement::RefreshView { name }
        } else if self.take_words(&["DROP", "MATERIALIZED", "VIEW"]) {
            let (if_exists, name) = (self.if_exists()?, self.object_name(NameKind::Table)?);
            self.refuse_word("CASCADE", "CASCADE", "drop the views that read this one first")?;
            self.take_word("RESTRICT");
            StreamStatement::DropView { if_exists, name }
        } else {
            return Ok(None);
        };
        Ok(Some(statement))
    }

    fn create_materialized_view(&mut self, or_replace: bool) -> Result<CreateMaterializedView> {
        if or_replace && self.at_word("IF") {
            return Err(self.unexpected().hint("write either OR REPLACE or IF NOT EXISTS"));
        }
        let if_not_exists = self.if_not_exists()?;
        let name = self.object_name(NameKind::Table)?;
        if self.at(TokenKind::LeftParen) {
            return Err(self
                .refused_in_view("a column list")
                .hint("name the columns with AS in the select list"));
        }
        let mut options = Options::default();
        self.clause("WITH", |p| p.comma_separated(|p| p.view_option(&mut options)))?;
        self.expect_word("AS").map_err(|error| error.hint(FORM))?;
        let has_no_data = self.cut_ending(&["WITH", "NO", "DATA"]);
        if !has_no_data {
            self.cut_ending(&["WITH", "DATA"]);
        }
        let query_at = self.spot(self.peek());
        let query = self.view_query()?;
        let Options { closes_right, zone } = options;
        Ok(CreateMaterializedView {
            or_replace,
            if_not_exists,
            name,
            closes_right,
            zone,
            waits: !has_no_data,
            query,
            query_at,
        })
    }

    fn view_option(&mut self, options: &mut Options) -> Result<()> {
        let first = self.peek();
        self.name(NameKind::Column)?;
        if self.take(TokenKind::Dot) {
            self.name(NameKind::Column)?;
        }
        let name = self.source_from(first.start).to_ascii_lowercase();
        let place = Place::of(self.sql, first.start);
        let invalid = || Error::with(Code::StreamOptionInvalid, &name).at(place).hint(OPTIONS);
        let has_value = self.take(TokenKind::Eq);
        match name.as_str() {
            "timescaledb.continuous" if !has_value || self.take_word("TRUE") => {}
            "closed" if has_value => match self.string()?.to_ascii_lowercase().as_str() {
                "left" => options.closes_right = Some(false),
                "right" => options.closes_right = Some(true),
                _ => return Err(invalid()),
            },
            "time_zone" if has_value => {
                options.zone = Some(Zone::parse(&self.string()?).ok_or_else(invalid)?)
            }
            _ => return Err(invalid()),
        }
        Ok(())
    }

    /// Removes `ending` if the statement ends with it, because a standard query takes all the remaining text.
    fn cut_ending(&mut self, ending: &[&str]) -> bool {
        let last = self
            .tokens
            .iter()
            .rposition(|token| !matches!(token.kind, TokenKind::Semicolon | TokenKind::End));
        let count = last.map_or(0, |last| (last + 1).saturating_sub(self.next + ending.len()));
        let is_there = (count..).zip(ending).all(|(ahead, word)| self.is_word(self.peek_at(ahead), word));
        if is_there {
            self.sql = self.sql.get(..self.peek_at(count).start).unwrap_or_default();
            self.tokens.truncate(self.next + count);
        }
        is_there
    }

    /// Standard SQL has no INTERVAL clause, so a query with one is the dialect's in both modes.
    fn view_query(&mut self) -> Result<ViewQuery> {
        let mut has_interval = false;
        for (index, token) in self.tokens_outside_parentheses(self.next) {
            let after = self.peek_at(index + 1 - self.next);
            if self.is_word(token, "SAMPLE") && self.is_word(after, "BY") {
                return Err(self.unsupported_at("SAMPLE BY", token).hint(FORM));
            }
            has_interval |= self.is_word(token, "INTERVAL") && after.kind == TokenKind::LeftParen;
        }
        if self.is_standard() && !has_interval {
            return self.outermost_query().map(ViewQuery::Standard);
        }
        Ok(ViewQuery::Dialect(Box::new(self.view_select()?)))
    }

    fn view_select(&mut self) -> Result<ViewSelect> {
        self.expect_word("SELECT").map_err(|error| error.hint(FORM))?;
        if self.at_word("DISTINCT") {
            return Err(self.refused_in_view("DISTINCT"));
        }
        let items = self.comma_separated(Self::view_items)?.concat();
        self.expect_word("FROM")?;
        if self.at(TokenKind::LeftParen) {
            return Err(self.refused_in_view("a subquery"));
        }
        let from = self.object_name(NameKind::Table)?;
        let alias =
            if self.take_word("AS") || self.at_alias() { Some(self.name(NameKind::Table)?) } else { None };
        let filter = if self.take_word("WHERE") { Some(self.view_term()?) } else { None };
        let mut keys = Vec::new();
        if self.take_words(&["PARTITION", "BY"]) {
            keys = self.comma_separated(Self::named_view_term)?;
        }
        let window = self.window()?;
        let closes_left = self.closed_left(window.as_ref());
        if self.take_words(&["GROUP", "BY"]) {
            keys.extend(self.comma_separated(Self::view_term)?);
        }
        let having = if self.take_word("HAVING") { Some(self.view_term()?) } else { None };
        let word = self.text_of(self.peek()).to_ascii_uppercase();
        match word.as_str() {
            "," | "JOIN" | "INNER" | "LEFT" | "RIGHT" | "FULL" => Err(self.refused_in_view("a join")),
            "ORDER" => Err(self.refused_in_view("ORDER BY")),
            _ if words::begins_clause(&word) => Err(self.refused_in_view(&word)),
            _ => Ok(ViewSelect { items, from, alias, filter, keys, window, closes_left, having }),
        }
    }

    /// One item of the select list, or one for each output of COLS.
    fn view_items(&mut self) -> Result<Vec<ViewTerm>> {
        if !self.at_cols_item() {
            return Ok(vec![self.named_view_term()?]);
        }
        let start = self.next;
        let items = self.cols()?;
        // The terms need the source text of each part.
        let end = std::mem::replace(&mut self.next, start + 2);
        let selector = self.view_term()?;
        let mut terms = Vec::new();
        for item in items {
            self.expect(TokenKind::Comma)?;
            let output = self.named_view_term()?;
            if let SelectItem::Expr { expr, alias, .. } = item {
                terms.push(ViewTerm {
                    expr,
                    text: format!("COLS({}, {})", selector.text, output.text),
                    alias,
                    ..output
                });
            }
        }
        self.next = end;
        Ok(terms)
    }

    fn named_view_term(&mut self) -> Result<ViewTerm> {
        if self.at(TokenKind::Star) || self.at_qualified_star() {
            return Err(self.refused_in_view("*"));
        }
        let term = self.view_term()?;
        Ok(ViewTerm { alias: self.item_alias()?, ..term })
    }

    fn view_term(&mut self) -> Result<ViewTerm> {
        let first = self.peek();
        let at = self.spot(first);
        let expr = self.expr()?;
        let mut refusal = None;
        walk(&expr, &mut |part| {
            refusal = refusal.take().or_else(|| misread(part, self.is_standard()));
            refusal.is_none()
        });
        if let Some(error) = refusal {
            return Err(error.or_at(at.0));
        }
        let text = with_dialect_quotes(self.source_from(first.start), self.dialect).into_owned();
        Ok(ViewTerm { expr, text, alias: None, at })
    }

    fn refused_in_view(&self, construct: &str) -> Error {
        self.unsupported(format_args!("{construct} in a materialized view")).hint(FORM)
    }
}

/// The error for an expression that the dialect would read differently from its author.
fn misread(expr: &Expr, is_standard: bool) -> Option<Error> {
    let construct = match expr {
        Expr::Function { name, args, .. } if matches!(name.as_str(), "first" | "last") && args.len() > 1 => {
            let error = Error::not_supported(format_args!("{name} of several values in a materialized view"));
            return Some(error.hint(format!("write {name}(value): the dialect takes the time by itself")));
        }
        _ if !is_standard => return None,
        Expr::Function { name, .. } if matches!(name.as_str(), "stddev" | "variance") => name.as_str(),
        Expr::Binary { op: BinaryOp::Divide | BinaryOp::Modulo, .. } => "division",
        Expr::Not(_) => "NOT",
        Expr::Like { .. } => "LIKE",
        Expr::Cast { .. } => "CAST",
        _ => return None,
    };
    let error = Error::not_supported(format_args!("{construct} with INTERVAL in standard mode"));
    Some(error.hint(
        "it means something else in the dialect: use time_bucket, or SET sql_dialect = 'tdengine' first",
    ))
}
