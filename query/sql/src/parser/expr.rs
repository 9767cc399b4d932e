//! Expressions, by precedence climbing.
//!
//! Loosest to tightest: OR, AND, NOT, predicates, `& |`, `+ -`, `* / %`, unary `+ -`. Bit operators bind looser than
//! `+`; predicates do not chain.

use model::{Result, Value};

use super::{DEPTH_MAX, NameKind, Parser, words};
use crate::ast::{At, BinaryOp, Expr, JSON_CONTAINS, JSON_MEMBER, SubqueryKind};
use crate::lexer::{TokenKind, dialect_literal, fold, unquote_text};

/// An expression with the height of its tree. The height is bounded: whoever walks the tree recurses that deep.
pub(super) struct Tree {
    pub(super) expr: Expr,
    pub(super) height: usize,
}

impl Tree {
    pub(super) fn leaf(expr: Expr) -> Self {
        Self { expr, height: 1 }
    }
}

impl Parser<'_> {
    /// An expression.
    pub(super) fn expr(&mut self) -> Result<Expr> {
        self.tree().map(|tree| tree.expr)
    }

    pub(super) fn tree(&mut self) -> Result<Tree> {
        let tree =
            self.nested(|p| p.chain("OR", BinaryOp::Or, |p| p.chain("AND", BinaryOp::And, Self::not)))?;
        self.tallest = self.tallest.max(tree.height);
        Ok(tree)
    }

    /// Operands joined by OR or AND, as a balanced tree: generated conditions run to thousands of operands.
    fn chain(
        &mut self,
        word: &str,
        op: BinaryOp,
        operand: impl Fn(&mut Self) -> Result<Tree>,
    ) -> Result<Tree> {
        let mut operands = vec![operand(self)?];
        while self.take_word(word) {
            operands.push(operand(self)?);
        }
        while operands.len() > 1 {
            let mut pairs = Vec::with_capacity(operands.len().div_ceil(2));
            let mut rest = operands.into_iter();
            while let Some(left) = rest.next() {
                pairs.push(match rest.next() {
                    Some(right) => self.binary(left, op, right)?,
                    None => left,
                });
            }
            operands = pairs;
        }
        operands.pop().ok_or_else(|| self.unexpected())
    }

    fn binary(&self, left: Tree, op: BinaryOp, right: Tree) -> Result<Tree> {
        let height = self.above(left.height.max(right.height))?;
        let (left, right) = (Box::new(left.expr), Box::new(right.expr));
        Ok(Tree { expr: Expr::Binary { left, op, right }, height })
    }

    pub(super) fn above(&self, height: usize) -> Result<usize> {
        if height >= DEPTH_MAX { Err(self.too_deep()) } else { Ok(height + 1) }
    }

    fn not(&mut self) -> Result<Tree> {
        if self.take_word("NOT") {
            let inner = self.nested(Self::not)?;
            return Ok(Tree { height: self.above(inner.height)?, expr: Expr::Not(Box::new(inner.expr)) });
        }
        self.predicate()
    }

    fn predicate(&mut self) -> Result<Tree> {
        if self.take_word("EXISTS") {
            return self.subquery_expr(SubqueryKind::Exists, 0);
        }
        let left = self.bits()?;
        let op = match self.peek().kind {
            TokenKind::Eq => BinaryOp::Eq,
            TokenKind::NotEq => BinaryOp::NotEq,
            TokenKind::Lt => BinaryOp::Lt,
            TokenKind::LtEq => BinaryOp::LtEq,
            TokenKind::Gt => BinaryOp::Gt,
            TokenKind::GtEq => BinaryOp::GtEq,
            TokenKind::Word => return self.worded_predicate(left),
            _ => return Ok(left),
        };
        self.bump();
        if ["ANY", "SOME", "ALL"].iter().any(|word| self.at_call(word)) {
            let is_all = self.at_word("ALL");
            self.bump();
            return self.subquery_expr(SubqueryKind::Quantified { expr: left.expr, op, is_all }, left.height);
        }
        let right = self.bits()?;
        self.binary(left, op, right)
    }

    fn worded_predicate(&mut self, left: Tree) -> Result<Tree> {
        let negated = self.at_word("NOT");
        let word = self.peek_at(usize::from(negated));
        let is = |w: &str| self.is_word(word, w);
        if is("BETWEEN") {
            self.next += 1 + usize::from(negated);
            let low = self.bits()?;
            self.expect_word("AND")?;
            let high = self.bits()?;
            let height = self.above(left.height.max(low.height).max(high.height))?;
            let (expr, low, high) = (Box::new(left.expr), Box::new(low.expr), Box::new(high.expr));
            return Ok(Tree { expr: Expr::Between { expr, negated, low, high }, height });
        }
        if is("IN") {
            self.next += 1 + usize::from(negated);
            return self.in_list(left, negated);
        }
        if is("LIKE") {
            self.next += 1 + usize::from(negated);
            return self.pattern(left, |expr, pattern| Expr::Like { expr, negated, pattern });
        }
        if is("REGEXP") || (is("MATCH") && !negated) {
            self.next += 1 + usize::from(negated);
            return self.pattern(left, |expr, pattern| Expr::Match { expr, negated, pattern });
        }
        if is("NMATCH") && !negated {
            self.bump();
            return self.pattern(left, |expr, pattern| Expr::Match { expr, negated: true, pattern });
        }
        if is("CONTAINS") && !negated {
            let word = self.bump();
            let at = self.spot(word);
            let key = self.bits()?;
            return self.call(JSON_CONTAINS, vec![left, key], at);
        }
        if is("IS") && !negated {
            self.bump();
            let negated = self.take_word("NOT");
            self.expect_word("NULL")?;
            let height = self.above(left.height)?;
            return Ok(Tree { expr: Expr::IsNull { expr: Box::new(left.expr), negated }, height });
        }
        Ok(left)
    }

    fn pattern(&mut self, left: Tree, make: impl FnOnce(Box<Expr>, Box<Expr>) -> Expr) -> Result<Tree> {
        let pattern = self.bits()?;
        let height = self.above(left.height.max(pattern.height))?;
        Ok(Tree { expr: make(Box::new(left.expr), Box::new(pattern.expr)), height })
    }

    fn in_list(&mut self, left: Tree, negated: bool) -> Result<Tree> {
        if self.at_subquery() {
            return self.subquery_expr(SubqueryKind::In { expr: left.expr, negated }, left.height);
        }
        self.expect(TokenKind::LeftParen)?;
        let items = self.comma_separated(Self::tree)?;
        self.expect(TokenKind::RightParen)?;
        let tallest = items.iter().map(|item| item.height).max().unwrap_or(0);
        let height = self.above(left.height.max(tallest))?;
        let list = items.into_iter().map(|item| item.expr).collect();
        Ok(Tree { expr: Expr::InList { expr: Box::new(left.expr), negated, list }, height })
    }

    pub(super) fn bits(&mut self) -> Result<Tree> {
        self.left_to_right(Self::sum, |kind| match kind {
            TokenKind::And => Some(BinaryOp::BitAnd),
            TokenKind::Or => Some(BinaryOp::BitOr),
            _ => None,
        })
    }

    fn sum(&mut self) -> Result<Tree> {
        self.left_to_right(Self::product, |kind| match kind {
            TokenKind::Plus => Some(BinaryOp::Plus),
            TokenKind::Minus => Some(BinaryOp::Minus),
            _ => None,
        })
    }

    fn product(&mut self) -> Result<Tree> {
        self.left_to_right(Self::unary, |kind| match kind {
            TokenKind::Star => Some(BinaryOp::Multiply),
            TokenKind::Slash => Some(BinaryOp::Divide),
            TokenKind::Percent => Some(BinaryOp::Modulo),
            _ => None,
        })
    }

    fn left_to_right(
        &mut self,
        operand: impl Fn(&mut Self) -> Result<Tree>,
        operator: impl Fn(TokenKind) -> Option<BinaryOp>,
    ) -> Result<Tree> {
        let mut left = operand(self)?;
        while let Some(op) = operator(self.peek().kind) {
            self.bump();
            let right = operand(self)?;
            left = self.binary(left, op, right)?;
        }
        Ok(left)
    }

    fn unary(&mut self) -> Result<Tree> {
        if self.take(TokenKind::Plus) {
            return self.nested(Self::unary);
        }
        if self.take(TokenKind::Minus) {
            let inner = self.nested(Self::unary)?;
            // 2^63 alone does not fit 64 signed bits, its negative does.
            if inner.expr == Expr::Literal(Value::UInt(i64::MIN.unsigned_abs())) {
                return Ok(Tree::leaf(Expr::Literal(Value::Int(i64::MIN))));
            }
            return Ok(Tree { height: self.above(inner.height)?, expr: Expr::Negate(Box::new(inner.expr)) });
        }
        let tree = self.primary()?;
        if self.take(TokenKind::Arrow) {
            let key = Expr::Literal(Value::Text(self.string()?));
            let height = self.above(tree.height)?;
            let expr = Expr::Function {
                name: JSON_MEMBER.to_owned(),
                args: vec![tree.expr, key],
                at: At::default(),
            };
            return Ok(Tree { expr, height });
        }
        Ok(tree)
    }

    fn primary(&mut self) -> Result<Tree> {
        let token = self.peek();
        let text = self.text_of(token);
        let expr = match token.kind {
            TokenKind::Integer => integer_literal(text),
            TokenKind::Float => float_literal(text),
            TokenKind::Text => {
                let source = dialect_literal(text, self.dialect);
                let text = unquote_text(&source).into_owned();
                if is_hex_text(&source) { Expr::HexText(text) } else { Expr::Literal(Value::Text(text)) }
            }
            TokenKind::Duration => {
                Expr::Duration(model::DurationLiteral::parse(text).ok_or_else(|| self.unexpected())?)
            }
            TokenKind::Placeholder => return self.value_parameter().map(Tree::leaf),
            TokenKind::LeftParen => return self.parenthesised(),
            TokenKind::Quoted | TokenKind::WideWord => return self.column_ref(),
            TokenKind::Word => return self.word_primary(),
            _ => return Err(self.unexpected()),
        };
        self.bump();
        Ok(Tree::leaf(expr))
    }

    fn parenthesised(&mut self) -> Result<Tree> {
        if self.at_subquery() {
            return self.subquery_expr(SubqueryKind::Scalar, 0);
        }
        self.bump();
        let tree = self.tree()?;
        self.expect(TokenKind::RightParen)?;
        Ok(tree)
    }

    fn word_primary(&mut self) -> Result<Tree> {
        let token = self.peek();
        let word = self.text_of(token).to_ascii_lowercase();
        let leaf = |p: &mut Self, expr| {
            p.bump();
            Ok(Tree::leaf(expr))
        };
        match word.as_str() {
            "null" => return leaf(self, Expr::Literal(Value::Null)),
            "true" => return leaf(self, Expr::Literal(Value::Bool(true))),
            "false" => return leaf(self, Expr::Literal(Value::Bool(false))),
            "case" => return self.case(),
            "timestamp" => {
                self.bump();
                if !self.at(TokenKind::Text) {
                    let hint = "a literal is written TIMESTAMP '2026-01-31 12:00:00'; if timestamp is meant as a name, \
                                write `timestamp`";
                    return Err(self.unexpected().hint(hint));
                }
                return self.string().map(|text| Tree::leaf(Expr::TypedTimestamp(text)));
            }
            _ => {}
        }
        let next = self.peek_at(1).kind;
        if next == TokenKind::LeftParen {
            return self.function(word);
        }
        match word.as_str() {
            "now" | "today" => {
                let at = self.spot(token);
                leaf(self, Expr::Function { name: word, args: Vec::new(), at })
            }
            _ if word == "tbname" || words::is_pseudo(&word) => {
                let at = self.spot(token);
                leaf(self, Expr::Column { qualifier: None, name: word, quoted: false, at })
            }
            _ => self.column_ref(),
        }
    }

    /// `c`, `t.c`, `t.tbname`.
    pub(super) fn column_ref(&mut self) -> Result<Tree> {
        let first = self.peek();
        let at = self.spot(first);
        let name = self.name(NameKind::Column)?;
        if !self.take(TokenKind::Dot) {
            let quoted = first.kind == TokenKind::Quoted;
            return Ok(Tree::leaf(Expr::Column { qualifier: None, name, quoted, at }));
        }
        let qualifier = Some(name);
        if self.at_word("TBNAME") {
            self.bump();
            return Ok(Tree::leaf(Expr::Column { qualifier, name: "tbname".into(), quoted: false, at }));
        }
        let quoted = self.at(TokenKind::Quoted);
        let name = self.name(NameKind::Column)?;
        Ok(Tree::leaf(Expr::Column { qualifier, name, quoted, at }))
    }

    /// Source of the expression that started at `start`: a result column's default name.
    pub(super) fn expr_text(&self, start: usize) -> String {
        fold(self.source_from(start))
    }
}

/// BIGINT, above that BIGINT UNSIGNED, clipped at its end.
fn integer_literal(text: &str) -> Expr {
    match text.parse::<u64>() {
        Ok(value) => Expr::Literal(i64::try_from(value).map_or(Value::UInt(value), Value::Int)),
        Err(_) => Expr::LongNumber { value: Value::UInt(u64::MAX), text: text.to_owned() },
    }
}

fn float_literal(text: &str) -> Expr {
    let double = text.parse().unwrap_or(f64::INFINITY);
    let is_out_of_range = !double.is_normal() && text.contains(['e', 'E']);
    if is_out_of_range || text.bytes().filter(u8::is_ascii_digit).count() > f64::DIGITS as usize {
        Expr::LongNumber { value: Value::Double(double), text: text.to_owned() }
    } else {
        Expr::Literal(Value::Double(double))
    }
}

/// Whether a string token, quotes included, begins with `\x`.
pub(super) fn is_hex_text(source: &str) -> bool {
    source.get(1..).is_some_and(|inner| inner.starts_with("\\x"))
}
