//! Expressions. Operators wait in a list, so only parentheses make the parser recurse.

use model::Result;

use super::ast::{Arithmetic, Cast, Comparison, Expr, ExprKind, LEVELS_MAX, Literal, Place};
use super::lexer::Token;
use super::parser::{Parser, error, too_deep};

const OPERAND: &str = "identifier, string, number, bool";

pub(super) const CASTS: [(&str, Cast); 7] = [
    ("float", Cast::Float),
    ("integer", Cast::Integer),
    ("unsigned", Cast::Unsigned),
    ("string", Cast::String),
    ("boolean", Cast::Boolean),
    ("field", Cast::Field),
    ("tag", Cast::Tag),
];

/// An operator between two expressions. `=~` and `!~` are not among them, because a regular expression follows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Comparison(Comparison),
    Arithmetic(Arithmetic),
}

const OPERATORS: [(&str, Operator); 16] = [
    ("OR", Operator::Or),
    ("AND", Operator::And),
    ("=", Operator::Comparison(Comparison::Equal)),
    ("!=", Operator::Comparison(Comparison::NotEqual)),
    ("<", Operator::Comparison(Comparison::Less)),
    ("<=", Operator::Comparison(Comparison::LessOrEqual)),
    (">", Operator::Comparison(Comparison::Greater)),
    (">=", Operator::Comparison(Comparison::GreaterOrEqual)),
    ("+", Operator::Arithmetic(Arithmetic::Add)),
    ("-", Operator::Arithmetic(Arithmetic::Subtract)),
    ("|", Operator::Arithmetic(Arithmetic::BitOr)),
    ("^", Operator::Arithmetic(Arithmetic::BitXor)),
    ("*", Operator::Arithmetic(Arithmetic::Multiply)),
    ("/", Operator::Arithmetic(Arithmetic::Divide)),
    ("%", Operator::Arithmetic(Arithmetic::Remainder)),
    ("&", Operator::Arithmetic(Arithmetic::BitAnd)),
];

/// Also that of `=~` and `!~`.
pub(super) const COMPARISON_PRECEDENCE: u8 = 3;

impl Operator {
    /// A higher one binds more tightly. Operators of one precedence associate to the left.
    pub const fn precedence(self) -> u8 {
        use Arithmetic::{Add, BitOr, BitXor, Subtract};
        match self {
            Self::Or => 1,
            Self::And => 2,
            Self::Comparison(_) => COMPARISON_PRECEDENCE,
            Self::Arithmetic(Add | Subtract | BitOr | BitXor) => 4,
            Self::Arithmetic(_) => 5,
        }
    }

    pub fn symbol(self) -> Option<&'static str> {
        OPERATORS.into_iter().find(|(_, operator)| *operator == self).map(|(symbol, _)| symbol)
    }
}

/// An expression, and the number of levels above its deepest leaf.
struct Tree {
    expr: Expr,
    height: usize,
}

impl Tree {
    const fn leaf(kind: ExprKind, place: Place) -> Self {
        Self { expr: Expr { kind, place }, height: 0 }
    }

    /// Its operands in a chain of `operator`, and the height of that chain.
    fn into_chain(self, operator: Operator) -> (Vec<Expr>, usize) {
        match (self.expr.kind, operator) {
            (ExprKind::And(operands), Operator::And) | (ExprKind::Or(operands), Operator::Or) => {
                (operands, self.height)
            }
            (kind, _) => (vec![Expr { kind, place: self.expr.place }], self.height + 1),
        }
    }
}

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr> {
        self.tree().map(|tree| tree.expr)
    }

    /// An item of the select list or of GROUP BY, which can also be a regular expression.
    pub(super) fn item(&mut self) -> Result<Expr> {
        self.argument().map(|tree| tree.expr)
    }

    fn argument(&mut self) -> Result<Tree> {
        let place = self.place();
        if self.is_at_regex() {
            return self.regex().map(|regex| Tree::leaf(ExprKind::Regex(regex), place));
        }
        self.tree()
    }

    fn tree(&mut self) -> Result<Tree> {
        let mut waiting = Vec::new();
        loop {
            let operand = self.operand()?;
            if let Some(whole) = self.after_operand(&mut waiting, operand)? {
                return Ok(whole);
            }
        }
    }

    /// Reads up to the next operand. Returns the whole expression if none follows.
    fn after_operand(&mut self, waiting: &mut Vec<(Tree, Operator)>, mut last: Tree) -> Result<Option<Tree>> {
        while let Token::Fixed(symbol @ ("=~" | "!~")) = self.token {
            let Tree { expr, height } = self.reduce(waiting, last, COMPARISON_PRECEDENCE)?;
            self.skip_operator(symbol, COMPARISON_PRECEDENCE)?;
            let (place, regex) = (expr.place, self.regex()?);
            let kind = ExprKind::Matches { operand: Box::new(expr), regex, negated: symbol == "!~" };
            last = self.node(kind, place, height + 1)?;
        }
        let Some((symbol, operator)) = OPERATORS.into_iter().find(|(symbol, _)| self.is_at(symbol)) else {
            return self.reduce(waiting, last, 0).map(Some);
        };
        let left = self.reduce(waiting, last, operator.precedence())?;
        waiting.push((left, operator));
        self.skip_operator(symbol, operator.precedence())?;
        Ok(None)
    }

    fn skip_operator(&mut self, symbol: &str, precedence: u8) -> Result<()> {
        if self.is_in_select_list && precedence <= COMPARISON_PRECEDENCE {
            let problem = format!("invalid operator {symbol} in SELECT clause");
            return Err(error(problem, self.place(), "put conditions in the WHERE clause"));
        }
        self.advance();
        Ok(())
    }

    /// Applies the waiting operators that bind at least as tightly as `precedence`.
    fn reduce(&self, waiting: &mut Vec<(Tree, Operator)>, mut right: Tree, precedence: u8) -> Result<Tree> {
        while let Some((left, operator)) = waiting.pop_if(|(_, last)| last.precedence() >= precedence) {
            right = self.join(left, operator, right)?;
        }
        Ok(right)
    }

    fn join(&self, left: Tree, operator: Operator, right: Tree) -> Result<Tree> {
        let (place, mut height) = (left.expr.place, left.height.max(right.height) + 1);
        let kind = match operator {
            Operator::Arithmetic(operator) => {
                ExprKind::Arithmetic { operator, left: Box::new(left.expr), right: Box::new(right.expr) }
            }
            Operator::Comparison(operator) => {
                ExprKind::Comparison { operator, left: Box::new(left.expr), right: Box::new(right.expr) }
            }
            Operator::And | Operator::Or => {
                let (mut operands, left_height) = left.into_chain(operator);
                let (more, right_height) = right.into_chain(operator);
                operands.extend(more);
                height = left_height.max(right_height);
                if operator == Operator::And { ExprKind::And(operands) } else { ExprKind::Or(operands) }
            }
        };
        self.node(kind, place, height)
    }

    fn node(&self, kind: ExprKind, place: Place, height: usize) -> Result<Tree> {
        if self.subqueries + height > LEVELS_MAX {
            return Err(too_deep(self.place()));
        }
        Ok(Tree { expr: Expr { kind, place }, height })
    }

    fn operand(&mut self) -> Result<Tree> {
        let place = self.place();
        match self.token {
            Token::Fixed("(") => self.group(),
            Token::Fixed("+") => self.signed(1, place),
            Token::Fixed("-") => self.signed(-1, place),
            Token::Fixed("DISTINCT") => self.distinct(place),
            Token::Name(_) => self.call_or_name(place),
            _ => self.wildcard_or_literal().map(|kind| Tree::leaf(kind, place)),
        }
    }

    fn group(&mut self) -> Result<Tree> {
        self.open()?;
        self.advance();
        let inner = self.tree()?;
        self.close().map(|()| inner)
    }

    fn signed(&mut self, sign: i64, place: Place) -> Result<Tree> {
        self.advance();
        if !matches!(self.token, Token::Fixed("(") | Token::Name(_)) {
            return self.signed_literal(sign, place).map(|value| Tree::leaf(ExprKind::Literal(value), place));
        }
        let operand = self.operand()?;
        let factor = Tree::leaf(ExprKind::Literal(Literal::Integer(sign)), place);
        self.join(factor, Operator::Arithmetic(Arithmetic::Multiply), operand)
    }

    fn signed_literal(&mut self, sign: i64, place: Place) -> Result<Literal> {
        let literal = match self.token {
            Token::Literal(Literal::Integer(value)) => value.checked_mul(sign).map(Literal::Integer),
            Token::Literal(Literal::Duration(value)) => value.checked_mul(sign).map(Literal::Duration),
            Token::Literal(Literal::Float(value)) => {
                Some(Literal::Float(if sign < 0 { -value } else { value }))
            }
            Token::Literal(Literal::Unsigned(value)) if sign > 0 => Some(Literal::Unsigned(value)),
            Token::Literal(Literal::Unsigned(value)) => {
                0_i64.checked_sub_unsigned(value).map(Literal::Integer)
            }
            _ => return Err(self.unexpected("identifier, number, duration, (")),
        };
        self.advance();
        literal.ok_or_else(|| error("the constant underflows int64", place, "append .0 for a float"))
    }

    fn distinct(&mut self, place: Place) -> Result<Tree> {
        self.advance();
        if self.take_attached("(") { self.call("distinct", place) } else { self.distinct_name(place) }
    }

    fn distinct_name(&mut self, place: Place) -> Result<Tree> {
        let argument = Expr { place: self.place(), kind: ExprKind::Name { name: self.name()?, cast: None } };
        self.node(ExprKind::Call { name: "distinct".to_owned(), arguments: vec![argument] }, place, 1)
    }

    fn call_or_name(&mut self, place: Place) -> Result<Tree> {
        let name = self.name()?;
        if self.take_attached("(") { self.call(&name, place) } else { self.reference(name, place) }
    }

    /// Reads what follows the opening parenthesis.
    fn call(&mut self, name: &str, place: Place) -> Result<Tree> {
        self.open()?;
        let arguments = if self.is_at(")") { Vec::new() } else { self.list(Self::argument)? };
        self.close()?;
        let height = arguments.iter().map(|argument| argument.height + 1).max().unwrap_or(0);
        let arguments = arguments.into_iter().map(|argument| argument.expr).collect();
        self.node(ExprKind::Call { name: name.to_lowercase(), arguments }, place, height)
    }

    fn reference(&mut self, first: String, place: Place) -> Result<Tree> {
        let path = self.path(first)?;
        if matches!(path.last(), Some(None)) {
            return Err(self.unexpected("identifier"));
        }
        let name = path.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>().join(".");
        let cast = self.cast(&CASTS, "float, integer, unsigned, string, boolean, field, tag")?;
        Ok(Tree::leaf(ExprKind::Name { name, cast }, place))
    }

    fn wildcard_or_literal(&mut self) -> Result<ExprKind> {
        if self.take("*") {
            let casts = [("field", Cast::Field), ("tag", Cast::Tag)];
            return self.cast(&casts, "field, tag").map(ExprKind::Wildcard);
        }
        let Token::Literal(literal) = &self.token else { return Err(self.unexpected(OPERAND)) };
        let kind = ExprKind::Literal(literal.clone());
        self.advance();
        Ok(kind)
    }

    fn cast(&mut self, casts: &[(&str, Cast)], expected: &str) -> Result<Option<Cast>> {
        if !self.take_attached("::") {
            return Ok(None);
        }
        let word = match &self.token {
            Token::Name(name) => name.as_str(),
            Token::Fixed(keyword) => *keyword,
            _ => "",
        };
        let known = casts.iter().find(|(name, _)| name.eq_ignore_ascii_case(word));
        let cast = known.map(|(_, cast)| *cast).ok_or_else(|| self.unexpected(expected))?;
        self.advance();
        Ok(Some(cast))
    }
}
