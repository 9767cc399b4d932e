//! The query of a trigger. Only aggregates of exactly the window's rows have a translation.

use model::{Result, quote_name};

use super::Parser;
use super::draft::Writer;
use super::options::TriggerOptions;
use super::translation::Span;
use super::trigger::{Key, WindowTrigger};
use crate::ast::{At, BinaryOp, Expr, ObjectName, TableRef, Window};
use crate::lexer::{Token, TokenKind};
use crate::parser::words;

const READ_TROWS: &str =
    "read the window's rows with FROM %%trows, and filter them with STREAM_OPTIONS(PRE_FILTER(..))";
const ONE_RESULT: &str = "select one result for each window, as in SELECT _twstart, AVG(v) FROM %%trows";

pub(super) struct TriggerQuery {
    items: Vec<Item>,
    pub(super) source_alias: Option<String>,
    /// The columns that WHERE compares with the window's bounds.
    pub(super) time_columns: Vec<(String, At)>,
    pub(super) having: Option<Span>,
    /// Whether it has an aggregate that interpolates at the bounds of an interval.
    pub(super) reads_neighbours: bool,
}

/// An entry of the select list.
struct Item {
    span: Span,
    /// Its alias, or else its typed text if the translation changes that.
    name: Option<String>,
}

/// `left op right`, with a placeholder on the right if there is one.
type Comparison<'e> = (&'e Expr, BinaryOp, &'e Expr);

impl TriggerQuery {
    pub(super) fn write_items(&self, writer: &mut Writer<'_, '_>) -> Result<()> {
        for (index, item) in self.items.iter().enumerate() {
            if index > 0 {
                writer.text(",");
            }
            writer.window_expression(&item.span)?;
            if let Some(name) = &item.name {
                writer.text(&format!("AS {}", quote_name(name)));
            }
        }
        Ok(())
    }
}

impl Parser<'_> {
    pub(super) fn trigger_query(
        &mut self,
        trigger: &WindowTrigger,
        options: &TriggerOptions,
    ) -> Result<TriggerQuery> {
        self.expect_word("SELECT").map_err(|error| error.hint(ONE_RESULT))?;
        let start = self.next;
        let mut items = vec![self.trigger_time_item(&trigger.keys)?];
        while self.take(TokenKind::Comma) {
            items.push(self.trigger_item()?);
        }
        self.expect_word("FROM").map_err(|error| error.hint(ONE_RESULT))?;
        let from = self.peek();
        let TableRef::Table { name, alias } = self.combined(Self::tables)? else {
            return Err(self
                .unsupported_at("a join or subquery in the query of a trigger", from)
                .hint(READ_TROWS));
        };
        let time_columns = if self.is_word(from, "%%trows") {
            self.refuse_word("WHERE", "WHERE on %%trows", READ_TROWS)?;
            Vec::new()
        } else {
            self.window_range(from, &name, trigger, options)?
        };
        self.skip_trigger_keys(&trigger.keys)?;
        let having = if self.take_word("HAVING") { Some(self.with_span(Self::expr)?.1) } else { None };
        let word = self.text_of(self.peek()).to_ascii_uppercase();
        if words::begins_clause(&word) {
            let clause =
                if matches!(word.as_str(), "GROUP" | "ORDER" | "PARTITION") { word + " BY" } else { word };
            return Err(self
                .unsupported(format_args!("{clause} in the query of a trigger"))
                .hint(ONE_RESULT));
        }
        let reads_neighbours = self.tokens_in(&(start..self.next)).windows(2).any(|pair| {
            matches!(*pair, [name, open] if open.kind == TokenKind::LeftParen
                && (self.is_word(name, "TWA") || self.is_word(name, "ELAPSED")))
        });
        Ok(TriggerQuery { items, source_alias: alias, time_columns, having, reads_neighbours })
    }

    /// The first result is the target's timestamp, and a stream finds its results by the start of their windows.
    fn trigger_time_item(&mut self, keys: &[Key]) -> Result<Item> {
        let (first, start) = (self.peek(), self.next);
        // Reports a placeholder without a translation by its name.
        Writer::new(self, keys).window_expression(&(start..start + 1))?;
        let is_start = self.at_word("_twstart")
            && match self.expr()? {
                Expr::Binary { left, op: BinaryOp::Plus, right } => {
                    is_named(&left, "_twstart") && matches!(*right, Expr::Duration(d) if d.count == 0)
                }
                expr => is_named(&expr, "_twstart"),
            };
        if !is_start {
            return Err(self
                .unsupported_at("a trigger's query whose first column is not _twstart", first)
                .hint("select _twstart first; _twend and aggregates such as LAST(ts) can follow"));
        }
        let text = self.expr_text(first.start);
        Ok(Item { span: start..start + 1, name: Some(self.item_alias()?.unwrap_or(text)) })
    }

    fn trigger_item(&mut self) -> Result<Item> {
        if self.at(TokenKind::Star) || self.at_qualified_star() {
            return Err(self.unsupported("* in the query of a trigger").hint(ONE_RESULT));
        }
        if self.at_cols_item() {
            return Ok(Item { span: self.with_span(Self::cols)?.1, name: None });
        }
        let start = self.peek().start;
        let (_, span) = self.with_span(Self::expr)?;
        let changes = self.tokens_in(&span).iter().any(|token| self.is_stream_placeholder(*token));
        let text = changes.then(|| self.expr_text(start).replace('`', ""));
        Ok(Item { span, name: self.item_alias()?.or(text) })
    }

    /// Reads a WHERE that selects the window's rows from `table`, which stands at `from`. Returns the columns that must
    /// be the primary timestamp for that.
    fn window_range(
        &mut self,
        from: Token,
        table: &ObjectName,
        trigger: &WindowTrigger,
        options: &TriggerOptions,
    ) -> Result<Vec<(String, At)>> {
        let is_own_table = self.is_word(from, "%%tbname");
        if is_own_table {
            self.placeholder_key(from, &trigger.keys)?;
        } else if *table != trigger.source {
            let construct = format!("a query on {table}, which is not the table of the trigger");
            return Err(self.unsupported_at(construct, from).hint(READ_TROWS));
        }
        let skips_rows = matches!(&trigger.window, Window::Count { columns, .. } if !columns.is_empty());
        if skips_rows || options.filter.is_some() {
            let construct =
                format!("a query on {table}, which would also read the rows that the trigger filters out");
            return Err(self.unsupported_at(construct, from).hint(READ_TROWS));
        }
        let at = self.peek();
        let filter = if self.take_word("WHERE") { Some(self.expr()?) } else { None };
        let mut comparisons = Vec::new();
        let is_plain = filter.as_ref().is_some_and(|filter| split(filter, &mut comparisons));
        let written = comparisons.len();
        comparisons.retain(|comparison| !selects_own_table(*comparison, &trigger.keys));
        if !is_own_table && !trigger.keys.is_empty() && comparisons.len() == written {
            let construct = format!("a query on {table} instead of on the rows of the partition");
            return Err(self.unsupported_at(construct, from).hint(READ_TROWS));
        }
        let is_interval = matches!(trigger.window, Window::Interval { .. });
        let bound = |op: BinaryOp, name: &str| {
            let found =
                comparisons.iter().find(|comparison| comparison.1 == op && is_named(comparison.2, name));
            found.and_then(|comparison| match comparison.0 {
                Expr::Column { name, at, .. } => Some((name.clone(), *at)),
                _ => None,
            })
        };
        if is_interval && bound(BinaryOp::LtEq, "_twend").is_some() {
            return Err(self
                .unsupported_at("<= _twend with INTERVAL, which includes a row of the next window", at)
                .hint("write _c0 >= _twstart AND _c0 < _twend, or FROM %%trows"));
        }
        let end = if is_interval { BinaryOp::Lt } else { BinaryOp::LtEq };
        match (bound(BinaryOp::GtEq, "_twstart"), bound(end, "_twend")) {
            (Some(first), Some(last)) if is_plain && comparisons.len() == 2 => {
                Ok([first, last].into_iter().filter(|(name, _)| name != "_c0" && name != "_rowts").collect())
            }
            _ => Err(self
                .unsupported_at("a query that reads rows other than those of the trigger's window", at)
                .hint(READ_TROWS)),
        }
    }

    /// Skips a PARTITION BY or GROUP BY that repeats keys of the trigger, and so has one group.
    fn skip_trigger_keys(&mut self, keys: &[Key]) -> Result<()> {
        let start = self.next;
        if self.take_words(&["PARTITION", "BY"]) || self.take_words(&["GROUP", "BY"]) {
            let groups = self.comma_separated(Self::expr)?;
            if groups.iter().any(|expr| Key::of_expr(keys, expr).is_none()) {
                self.next = start;
            }
        }
        Ok(())
    }
}

fn is_named(expr: &Expr, wanted: &str) -> bool {
    matches!(expr, Expr::Column { qualifier: None, name, quoted: false, .. } if name == wanted)
}

fn is_placeholder(expr: &Expr) -> bool {
    is_named(expr, "_twstart")
        || is_named(expr, "_twend")
        || matches!(expr, Expr::Column { name, quoted: false, .. } if name.starts_with("%%"))
}

/// Whether it is `tbname = %%tbname`.
fn selects_own_table((left, op, right): Comparison<'_>, keys: &[Key]) -> bool {
    op == BinaryOp::Eq
        && is_named(left, "tbname")
        && is_placeholder(right)
        && Key::of_expr(keys, right).is_some_and(|key| key.is_tbname)
}

/// Appends the comparisons that `filter` joins with AND. Returns whether it has nothing else.
fn split<'e>(filter: &'e Expr, comparisons: &mut Vec<Comparison<'e>>) -> bool {
    match filter {
        Expr::Binary { left, op: BinaryOp::And, right } => {
            split(left, comparisons) && split(right, comparisons)
        }
        Expr::Binary { left, op, right } => {
            let mirrored = match op {
                BinaryOp::Eq => BinaryOp::Eq,
                BinaryOp::Lt => BinaryOp::Gt,
                BinaryOp::LtEq => BinaryOp::GtEq,
                BinaryOp::Gt => BinaryOp::Lt,
                BinaryOp::GtEq => BinaryOp::LtEq,
                _ => return false,
            };
            let (left, right) = (&**left, &**right);
            comparisons.push(if is_placeholder(left) { (right, mirrored, left) } else { (left, *op, right) });
            true
        }
        Expr::Between { expr, negated: false, low, high } => {
            comparisons.push((&**expr, BinaryOp::GtEq, &**low));
            comparisons.push((&**expr, BinaryOp::LtEq, &**high));
            true
        }
        _ => false,
    }
}
