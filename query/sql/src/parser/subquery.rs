//! Subqueries outside FROM.

use model::Result;

use super::Parser;
use super::expr::Tree;
use crate::ast::{Expr, Query, SubqueryKind};
use crate::lexer::TokenKind;

/// Subqueries outside FROM in one statement. Each is planned and run separately.
pub(super) const SUBQUERIES_MAX: usize = 256;
/// Levels of nesting that one such subquery counts as, because planning it takes much more stack than an operator.
const SUBQUERY_LEVELS: usize = 6;

impl Parser<'_> {
    /// Whether `(SELECT` or `((..) UNION` is next.
    pub(super) fn at_subquery(&self) -> bool {
        let starts_select = |ahead: usize| self.is_word(self.peek_at(ahead), "SELECT");
        let is_union = || {
            let mut rest = self.tokens_outside_parentheses(self.next + 1);
            rest.next().is_some_and(|(_, token)| self.is_word(token, "UNION"))
        };
        self.at(TokenKind::LeftParen)
            && (starts_select(1)
                || (self.peek_at(1).kind == TokenKind::LeftParen && starts_select(2) && is_union()))
    }

    /// `(query)` as an expression. `operand_height` is the height of the operand in `kind`.
    pub(super) fn subquery_expr(&mut self, kind: SubqueryKind, operand_height: usize) -> Result<Tree> {
        let at = self.spot(self.peek());
        let (query, height) = self.subquery()?;
        let height = self.above(height.max(operand_height))?;
        Ok(Tree { expr: Expr::Subquery { kind: Box::new(kind), query, at }, height })
    }

    /// `(query)`, with the height of its tallest expression.
    pub(super) fn subquery(&mut self) -> Result<(Box<Query>, usize)> {
        self.refuse_in_topic("a subquery", self.peek_at(1))?;
        self.usage.subqueries += 1;
        if self.usage.subqueries > SUBQUERIES_MAX {
            return Err(
                self.unsupported(format_args!("more than {SUBQUERIES_MAX} subqueries in expressions"))
            );
        }
        self.depth += SUBQUERY_LEVELS;
        let parsed = self.with_height(|p| p.in_parentheses(Self::query).map(Box::new));
        self.depth -= SUBQUERY_LEVELS;
        parsed
    }
}
