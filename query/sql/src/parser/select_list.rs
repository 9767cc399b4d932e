//! The select list: wildcards, expressions with aliases, and COLS.

use model::{Code, Error, Result};

use super::{NameKind, Parser};
use crate::ast::{Expr, SelectItem};
use crate::lexer::{TokenKind, dialect_string, unquote_text};

/// Words that continue an expression.
const OPERATORS: &[&str] =
    &["AND", "BETWEEN", "CONTAINS", "IN", "IS", "LIKE", "MATCH", "NMATCH", "NOT", "OR", "REGEXP"];

impl Parser<'_> {
    pub(super) fn select_list(&mut self) -> Result<Vec<SelectItem>> {
        let mut items = Vec::new();
        loop {
            if self.at_cols_item() {
                items.extend(self.cols()?);
            } else {
                items.push(self.select_item()?);
            }
            if !self.take(TokenKind::Comma) {
                return Ok(items);
            }
        }
    }

    fn select_item(&mut self) -> Result<SelectItem> {
        if self.take(TokenKind::Star) {
            return Ok(SelectItem::Wildcard);
        }
        if self.at_qualified_star() {
            let qualifier = self.name(NameKind::Table)?;
            self.next += 2;
            return Ok(SelectItem::QualifiedWildcard(qualifier));
        }
        let start = self.peek().start;
        let expr = self.expr()?;
        let text = self.expr_text(start);
        Ok(SelectItem::Expr { expr, alias: self.item_alias()?, text })
    }

    /// `[AS] alias`: a name, a string, or a word with letters beyond ASCII.
    pub(super) fn item_alias(&mut self) -> Result<Option<String>> {
        let named = self.take_word("AS");
        let token = self.peek();
        let alias = match token.kind {
            TokenKind::Text => unquote_text(&dialect_string(self.text_of(token), self.dialect)).into_owned(),
            TokenKind::WideWord => self.text_of(token).to_owned(),
            _ if self.at_alias() || (named && self.at_any_name()) => self.name_of(token),
            _ if named => return Err(self.unexpected_name()),
            _ => return Ok(None),
        };
        self.bump();
        Ok(Some(alias))
    }

    /// Whether an alias without AS is next. EXTERNAL_WINDOW is not reserved, so its parenthesis decides.
    pub(super) fn at_alias(&self) -> bool {
        self.at_name() && !self.at_call("EXTERNAL_WINDOW")
    }

    /// Whether `t.*` is next.
    pub(super) fn at_qualified_star(&self) -> bool {
        self.at_any_name()
            && self.peek_at(1).kind == TokenKind::Dot
            && self.peek_at(2).kind == TokenKind::Star
    }

    /// Whether a call of COLS is next that is a whole item, not an operand.
    pub(super) fn at_cols_item(&self) -> bool {
        if !self.at_call("COLS") {
            return false;
        }
        let after = self.tokens_outside_parentheses(self.next + 1).next().map(|(_, token)| token);
        after.is_none_or(|token| match token.kind {
            TokenKind::Word => !OPERATORS.iter().any(|word| self.is_word(token, word)),
            TokenKind::Comma | TokenKind::Text | TokenKind::Quoted | TokenKind::WideWord => true,
            _ => false,
        })
    }

    /// Expands `COLS(f, a, b)` into the items `cols(f, a)` and `cols(f, b)`, named like `a` and `b`.
    pub(super) fn cols(&mut self) -> Result<Vec<SelectItem>> {
        let at = self.spot(self.peek());
        self.next += 2;
        let before = self.next + self.usage.copied_tokens;
        let selector = self.expr()?;
        let selector_tokens = self.next + self.usage.copied_tokens - before;
        self.expect(TokenKind::Comma)?;
        let mut outputs = self.comma_separated(|p| {
            p.count_copied(selector_tokens)?;
            let start = p.peek().start;
            Ok((p.expr()?, p.expr_text(start), p.item_alias()?))
        })?;
        self.expect(TokenKind::RightParen)?;
        if let Some(outer) = self.item_alias()? {
            let [(_, _, alias @ None)] = outputs.as_mut_slice() else {
                return Err(Error::of(Code::ColsAlias).or_at(at.0));
            };
            *alias = Some(outer);
        }
        let item = |(output, text, alias): (Expr, String, Option<String>)| {
            let alias = alias.or_else(|| match &output {
                Expr::Column { name, .. } => Some(name.clone()),
                _ => None,
            });
            let expr = Expr::Function { name: "cols".into(), args: vec![selector.clone(), output], at };
            SelectItem::Expr { expr, alias, text }
        };
        Ok(outputs.into_iter().map(item).collect())
    }
}
