//! Parses statements.

use std::mem;

use model::{Error, Result};

use super::ast::{Block, Expression, Function, Kind, Names, Statement, Variable, type_of};
use super::lexer::Token;
use super::{Dialect, Position};

/// The deepest nesting of blocks and brackets.
const DEPTH_MAX: usize = 64;
/// MVEL's words that have no translation, and JavaScript's that TBEL lacks.
const UNSUPPORTED_WORDS: &[&str] = &[
    "assert",
    "const",
    "convertable_to",
    "delete",
    "empty",
    "import",
    "import_static",
    "in",
    "is",
    "isdef",
    "let",
    "proto",
    "soundslike",
    "stacklang",
    "strsim",
    "this",
    "throw",
    "try",
    "typeof",
    "with",
];
const KEYWORDS: &[&str] = &[
    "and",
    "break",
    "case",
    "contains",
    "continue",
    "def",
    "default",
    "do",
    "else",
    "false",
    "for",
    "foreach",
    "function",
    "if",
    "instanceof",
    "new",
    "nil",
    "null",
    "or",
    "return",
    "switch",
    "true",
    "until",
    "var",
    "while",
];

pub(super) struct Parser<'a> {
    tokens: Vec<(Token<'a>, Position)>,
    next: usize,
    depth: usize,
    pub(super) dialect: Dialect,
    /// Of the function that is being parsed.
    pub(super) names: Names<'a>,
}

impl<'a> Parser<'a> {
    pub(super) fn new(tokens: Vec<(Token<'a>, Position)>, dialect: Dialect) -> Self {
        Self { tokens, next: 0, depth: 0, dialect, names: Names::default() }
    }

    pub(super) fn script(mut self, parameters: [&'a str; 3]) -> Result<Function<'a>> {
        self.names.visible = parameters.map(|name| (name, 0)).into();
        let body = self.statements()?;
        if *self.peek(0) != Token::End {
            return Err(self.unexpected("a statement"));
        }
        Ok(Function { parameters: parameters.into(), names: self.names, body })
    }

    pub(super) fn peek(&self, ahead: usize) -> &Token<'a> {
        self.tokens.get(self.next + ahead).map_or(&Token::End, |(token, _)| token)
    }

    /// The text of a word or a symbol, and otherwise the empty string.
    pub(super) fn text(&self, ahead: usize) -> &'a str {
        match self.peek(ahead) {
            Token::Word(text) => text,
            Token::Symbol(text) => text,
            _ => "",
        }
    }

    pub(super) fn at(&self) -> Position {
        self.tokens
            .get(self.next)
            .or(self.tokens.last())
            .map_or(Position { line: 1, column: 1 }, |(_, at)| *at)
    }

    pub(super) const fn skip(&mut self, tokens: usize) {
        self.next += tokens;
    }

    pub(super) fn eat(&mut self, text: &str) -> bool {
        let is_next = self.text(0) == text;
        self.skip(is_next.into());
        is_next
    }

    pub(super) fn require(&mut self, text: &str) -> Result<()> {
        if self.eat(text) { Ok(()) } else { Err(self.unexpected(&format!("`{text}`"))) }
    }

    pub(super) fn unexpected(&self, expected: &str) -> Error {
        if UNSUPPORTED_WORDS.contains(&self.text(0)) {
            return self.at().unsupported(self.peek(0));
        }
        self.at().error(format_args!("expected {expected}, found {}", self.peek(0)))
    }

    /// Reads the name of a variable or a function.
    pub(super) fn name(&mut self, expected: &str) -> Result<&'a str> {
        match *self.peek(0) {
            Token::Word(name) if !KEYWORDS.contains(&name) && !UNSUPPORTED_WORDS.contains(&name) => {
                self.skip(1);
                Ok(name)
            }
            _ => Err(self.unexpected(expected)),
        }
    }

    /// Every recursion of the parser passes through here.
    pub(super) fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= DEPTH_MAX {
            return Err(self
                .at()
                .error(format_args!("the script is nested more than {DEPTH_MAX} levels deep")));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    /// Reads items that commas separate, and then `close`.
    pub(super) fn list<T>(&mut self, close: &str, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        while !self.eat(close) {
            items.push(item(self)?);
            if self.text(0) != close && !self.eat(",") {
                return Err(self.unexpected(&format!("`,` or `{close}`")));
            }
        }
        Ok(items)
    }

    fn statements(&mut self) -> Result<Block<'a>> {
        let mut block = Vec::new();
        while *self.peek(0) != Token::End && !matches!(self.text(0), "}" | "case" | "default") {
            if !self.eat(";") {
                block.push(self.statement()?);
            }
        }
        Ok(block)
    }

    /// Reads statements in braces, or a single one.
    fn block(&mut self) -> Result<Block<'a>> {
        self.scoped(|parser| {
            if !parser.eat("{") {
                return Ok(vec![parser.statement()?]);
            }
            let block = parser.statements()?;
            parser.require("}")?;
            Ok(block)
        })
    }

    fn scoped<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let visible = self.names.visible.len();
        self.names.block_depth += 1;
        let parsed = parse(self)?;
        self.names.block_depth -= 1;
        self.names.visible.truncate(visible);
        Ok(parsed)
    }

    /// A repeated declaration means the same variable, even in an inner block.
    fn declare(&mut self, name: &'a str, at: Position) -> Result<()> {
        let Names { declared, visible, block_depth, .. } = &mut self.names;
        if visible.iter().any(|(outer, depth)| *outer == name && depth < block_depth) {
            at.require_current(self.dialect, format_args!("declaring `{name}` again in an inner block"))?;
        }
        visible.push((name, *block_depth));
        declared.insert(name);
        Ok(())
    }

    fn statement(&mut self) -> Result<(Statement<'a>, Position)> {
        let at = self.at();
        let parse: fn(&mut Self) -> Result<Statement<'a>> = match self.text(0) {
            "if" => Self::conditional,
            "for" | "foreach" => |parser| parser.scoped(Self::for_loop),
            "while" | "until" => Self::while_loop,
            "do" => Self::do_loop,
            "switch" => Self::switch,
            "function" | "def" => Self::function,
            _ => Self::terminated,
        };
        Ok((self.nested(parse)?, at))
    }

    fn is_at_terminator(&self) -> bool {
        *self.peek(0) == Token::End || matches!(self.text(0), ";" | "}")
    }

    /// Whether the next token is a word that starts a line. The `;` before it may be missing.
    fn is_at_line_with_word(&self) -> bool {
        let previous = self.next.checked_sub(1).and_then(|index| self.tokens.get(index));
        matches!(self.peek(0), Token::Word(_)) && previous.is_some_and(|(_, at)| at.line < self.at().line)
    }

    /// The type that a token names.
    pub(super) fn type_at(&self, ahead: usize) -> Option<&'static str> {
        // Release 0.4.0 takes `char` for a variable.
        type_of(self.text(ahead)).filter(|name| *name != "char" || self.dialect == Dialect::Current)
    }

    fn terminated(&mut self) -> Result<Statement<'a>> {
        let word = self.text(0);
        let statement = if self.eat("return") {
            Statement::Return(if self.is_at_terminator() { None } else { Some(self.expression()?) })
        } else if self.eat("break") || self.eat("continue") {
            Statement::Jump(word)
        } else {
            self.declaration_or_expression()?
        };
        if !(self.is_at_terminator() || self.dialect == Dialect::Current && self.is_at_line_with_word()) {
            return Err(self.unexpected("`;`"));
        }
        self.eat(";");
        Ok(statement)
    }

    fn is_at_declaration(&self) -> bool {
        self.text(0) == "var" || self.type_at(0).is_some() && matches!(self.peek(1), Token::Word(_))
    }

    fn declaration_or_expression(&mut self) -> Result<Statement<'a>> {
        if self.text(1) == "[" && self.text(2) == "]" {
            return Err(self.at().unsupported("a typed array"));
        }
        if !self.is_at_declaration() {
            return self.expression().map(Statement::Expression);
        }
        let kind = self.type_at(0);
        self.skip(1);
        let mut variables = Vec::new();
        loop {
            let (at, name) = (self.at(), self.name("a variable name")?);
            self.declare(name, at)?;
            variables.push(((name, kind), if self.eat("=") { Some(self.expression()?) } else { None }));
            if !self.eat(",") {
                return Ok(Statement::Declare(variables));
            }
        }
    }

    /// Reads a name that may follow `var` or a type.
    fn variable(&mut self) -> Result<Variable<'a>> {
        let is_declared = self.is_at_declaration();
        let kind = self.type_at(0).filter(|_| is_declared);
        self.skip(is_declared.into());
        Ok((self.name("a variable name")?, kind))
    }

    fn parenthesized(&mut self) -> Result<Expression<'a>> {
        self.require("(")?;
        let expression = self.expression()?;
        self.require(")")?;
        Ok(expression)
    }

    fn conditional(&mut self) -> Result<Statement<'a>> {
        let mut branches = Vec::new();
        while self.eat("if") {
            branches.push((self.parenthesized()?, self.block()?));
            if !self.eat("else") {
                return Ok(Statement::If { branches, otherwise: Vec::new() });
            }
        }
        Ok(Statement::If { branches, otherwise: self.block()? })
    }

    fn for_loop(&mut self) -> Result<Statement<'a>> {
        self.skip(1);
        self.require("(")?;
        if self.text(1 + usize::from(self.is_at_declaration())) == ":" {
            let variable = self.variable()?;
            self.skip(1);
            let items = self.expression()?;
            self.require(")")?;
            return Ok(Statement::ForEach(variable, items, self.block()?));
        }
        let at = self.at();
        let start = self.list(";", |parser| Ok((parser.declaration_or_expression()?, at)))?;
        let condition = if self.text(0) == ";" { None } else { Some(self.expression()?) };
        self.require(";")?;
        let steps = self.list(")", Self::expression)?;
        Ok(Statement::Loop { start, condition, steps, body: self.block()? })
    }

    /// Reads `while (c)`, or `until (c)` as `while (!c)`.
    fn loop_condition(&mut self) -> Result<Expression<'a>> {
        let at = self.at();
        if self.eat("until") {
            return Expression::new(Kind::Unary("!", self.parenthesized()?), at);
        }
        self.require("while")?;
        self.parenthesized()
    }

    fn while_loop(&mut self) -> Result<Statement<'a>> {
        let condition = Some(self.loop_condition()?);
        Ok(Statement::Loop { start: Vec::new(), condition, steps: Vec::new(), body: self.block()? })
    }

    fn do_loop(&mut self) -> Result<Statement<'a>> {
        self.skip(1);
        Ok(Statement::DoWhile(self.block()?, self.loop_condition()?))
    }

    fn switch(&mut self) -> Result<Statement<'a>> {
        self.skip(1);
        let subject = self.parenthesized()?;
        self.require("{")?;
        let mut cases = Vec::new();
        while !self.eat("}") {
            let value = if self.eat("default") {
                None
            } else {
                self.require("case")?;
                Some(self.expression()?)
            };
            self.require(":")?;
            let mut body = if self.text(0) == "{" { self.block()? } else { Vec::new() };
            body.extend(self.statements()?);
            cases.push((value, body));
        }
        Ok(Statement::Switch(subject, cases))
    }

    fn function(&mut self) -> Result<Statement<'a>> {
        self.skip(1);
        let name = self.name("a function name")?;
        self.names.functions.insert(name);
        self.require("(")?;
        let parameters = self.list(")", |parser| parser.name("a parameter name"))?;
        let visible = parameters.iter().map(|name| (*name, 1)).collect();
        let outer = mem::replace(&mut self.names, Names { visible, ..Names::default() });
        let body = self.block()?;
        let mut names = mem::replace(&mut self.names, outer);
        if self.dialect == Dialect::Current {
            names.inherited = &(&names.declared | &names.assigned) & &self.names.declared;
            names.inherited.retain(|name| self.names.visible.iter().any(|(outer, _)| outer == name));
            names.declared = &names.declared - &names.inherited;
        }
        Ok(Statement::Function(name, Function { parameters, names, body }))
    }
}
