//! Arithmetic expressions in the syntax of exp4j.
//!
//! ```text
//! sum     = product (("+" | "-") product)*
//! product = signed (("*" | "/" | "%") signed | power)*
//! signed  = ("+" | "-") signed | power
//! power   = operand ("^" signed)?
//! operand = number | variable | constant | function "(" sum ("," sum)? ")" | "(" sum ")"
//! ```

use std::f64::consts::{E, GOLDEN_RATIO, PI};

use super::operation::{ADD, DIVIDE, FUNCTIONS, MULTIPLY, NEGATE, Operation, POWER, REMAINDER, SUBTRACT};

/// It also bounds the depth of the parser's recursion.
const CHARS_MAX: usize = 256;
const CONSTANTS: [(&str, f64); 4] = [("pi", PI), ("π", PI), ("e", E), ("φ", GOLDEN_RATIO)];
const BRACKETS: [(char, char); 3] = [('(', ')'), ('[', ']'), ('{', '}')];

/// An expression in postfix order.
pub(super) struct Expression(Vec<Step>);

#[derive(Clone, Copy)]
enum Step {
    Number(f64),
    Argument(usize),
    Apply(Operation),
}

impl Expression {
    /// Applies `operation` to the arguments in their order.
    pub(super) fn of_operation(operation: Operation) -> Self {
        Self((0..operation.arity()).map(Step::Argument).chain([Step::Apply(operation)]).collect())
    }

    /// `names` are those of the arguments. The error continues a sentence that starts with the expression's key.
    pub(super) fn parse(text: &str, names: &[&str]) -> Result<Self, String> {
        if text.chars().count() > CHARS_MAX {
            return Err(format!("is longer than {CHARS_MAX} characters"));
        }
        let mut parser = Parser { rest: text.trim_start(), names, steps: Vec::new() };
        let parsed = parser.sum().and(if parser.rest.is_empty() { Ok(()) } else { Err("an operator") });
        let column = text.chars().count() - parser.rest.chars().count() + 1;
        parsed.map(|()| Self(parser.steps)).map_err(|expected| format!("needs {expected} at column {column}"))
    }

    pub(super) fn evaluate(&self, arguments: &[f64]) -> Result<f64, &'static str> {
        let mut stack = Vec::new();
        for step in &self.0 {
            let value = match *step {
                Step::Number(number) => Some(number),
                Step::Argument(index) => arguments.get(index).copied(),
                Step::Apply(Operation::Unary(apply) | Operation::Whole(apply)) => stack.pop().map(apply),
                Step::Apply(Operation::Binary(apply)) => {
                    stack.pop().zip(stack.pop()).map(|(b, a)| apply(a, b))
                }
            };
            stack.push(value.unwrap_or(f64::NAN));
        }
        stack.pop().filter(|value| value.is_finite()).ok_or("the result is not a finite number")
    }
}

struct Parser<'a> {
    /// It starts with a token.
    rest: &'a str,
    names: &'a [&'a str],
    steps: Vec<Step>,
}

/// The error says what was expected.
type Parsed = Result<(), &'static str>;

impl Parser<'_> {
    fn sum(&mut self) -> Parsed {
        self.product()?;
        while let Some(operation) = self.operator(&[('+', ADD), ('-', SUBTRACT)]) {
            self.product()?;
            self.steps.push(Step::Apply(operation));
        }
        Ok(())
    }

    fn product(&mut self) -> Parsed {
        self.signed()?;
        loop {
            let written = self.operator(&[('*', MULTIPLY), ('/', DIVIDE), ('%', REMAINDER)]);
            // As in `2x` and `3(x + 1)`.
            let is_implicit =
                self.rest.starts_with(|next: char| next.is_alphabetic() || "_([{".contains(next));
            let Some(operation) = written.or(is_implicit.then_some(MULTIPLY)) else { return Ok(()) };
            self.signed()?;
            self.steps.push(Step::Apply(operation));
        }
    }

    fn signed(&mut self) -> Parsed {
        if self.eat('+') {
            return self.signed();
        }
        if self.eat('-') {
            self.signed()?;
            self.steps.push(Step::Apply(NEGATE));
            return Ok(());
        }
        self.operand()?;
        if self.eat('^') {
            self.signed()?;
            self.steps.push(Step::Apply(POWER));
        }
        Ok(())
    }

    fn operand(&mut self) -> Parsed {
        if self.rest.starts_with(BRACKETS.map(|(open, _)| open)) {
            return self.bracketed(1);
        }
        let (bytes, step) =
            self.number().or_else(|| self.name()).ok_or("a number, an argument or a function")?;
        self.skip(bytes);
        if let Step::Apply(function) = step {
            self.bracketed(function.arity())?;
        }
        self.steps.push(step);
        Ok(())
    }

    fn bracketed(&mut self, count: usize) -> Parsed {
        let (_, close) =
            BRACKETS.into_iter().find(|(open, _)| self.eat(*open)).ok_or("an opening bracket")?;
        for index in 0..count {
            if index > 0 && !self.eat(',') {
                return Err("a comma");
            }
            self.sum()?;
        }
        if self.eat(close) { Ok(()) } else { Err("a closing bracket") }
    }

    /// The longest number at the start, and its length.
    fn number(&self) -> Option<(usize, Step)> {
        if !self.rest.starts_with(|next: char| next.is_ascii_digit() || next == '.') {
            return None;
        }
        let parse = |bytes| Some((bytes, Step::Number(self.rest.get(..bytes)?.parse().ok()?)));
        (1..=self.rest.len()).rev().find_map(parse)
    }

    /// The longest known name at the start, and its length. An argument hides a constant.
    fn name(&self) -> Option<(usize, Step)> {
        let constants = CONSTANTS.into_iter().map(|(name, value)| (name, Step::Number(value)));
        let functions = FUNCTIONS.iter().map(|(name, function)| (*name, Step::Apply(*function)));
        let arguments = self.names.iter().enumerate().map(|(index, name)| (*name, Step::Argument(index)));
        let matching = |(name, step): (&str, Step)| {
            (!name.is_empty() && self.rest.starts_with(name)).then_some((name.len(), step))
        };
        let known = constants.chain(functions).filter_map(matching).chain(arguments.filter_map(matching));
        known.max_by_key(|(bytes, _)| *bytes)
    }

    fn operator(&mut self, operators: &[(char, Operation)]) -> Option<Operation> {
        operators.iter().find(|(sign, _)| self.eat(*sign)).map(|(_, operation)| *operation)
    }

    fn eat(&mut self, sign: char) -> bool {
        let is_next = self.rest.starts_with(sign);
        if is_next {
            self.skip(sign.len_utf8());
        }
        is_next
    }

    fn skip(&mut self, bytes: usize) {
        self.rest = self.rest.get(bytes..).unwrap_or_default().trim_start();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluate(text: &str) -> Result<f64, String> {
        Expression::parse(text, &["x", "y", "xy2"])?.evaluate(&[3.0, 4.0, 10.0]).map_err(str::to_owned)
    }

    #[test]
    fn operators_have_the_usual_precedence() {
        for (text, expected) in [
            ("1 + 2 * x", 7.0),
            ("10 - x - y", 3.0),
            ("24 / x / y", 2.0),
            ("-x^2", -9.0),
            ("2^x^2", 512.0),
            ("2^-1", 0.5),
            ("x * -y % 5", -2.0),
            ("2x(y + 1)", 30.0),
            ("xy + xy2", 22.0),
            (" [1.5e1 + .5] * {2} ", 31.0),
            ("2e", 2.0 * E),
            ("sqrt(pow(x, 2) + y^2)", 5.0),
            ("log10(100) + logab(2, 4) + signum(0) + cos(pi)", 3.0),
        ] {
            assert_eq!(evaluate(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn errors_name_the_column() {
        for (text, expected) in [
            ("x +", "needs a number, an argument or a function at column 4"),
            ("x + z", "needs a number, an argument or a function at column 5"),
            ("(x]", "needs a closing bracket at column 3"),
            ("pow(x)", "needs a comma at column 6"),
            ("sin x", "needs an opening bracket at column 5"),
            ("x 2", "needs an operator at column 3"),
            ("1 / (1 / 0)", "the result is not a finite number"),
            (&"(".repeat(256), "needs a number, an argument or a function at column 257"),
            (&"(".repeat(257), "is longer than 256 characters"),
        ] {
            assert_eq!(evaluate(text), Err(expected.to_owned()), "{text}");
        }
    }
}
