//! Resolves names and writes JavaScript. A variable `x` becomes `v_x`, and a function `f` becomes `f_f`.

use std::collections::{BTreeMap, BTreeSet};

use model::Result;
use model::cold::ColdCollect as _;

use super::ast::{Access, Block, Expression, Function, Kind, Operator, Statement, Variable};
use super::library::Library;
use super::types::{Inference, Type};
use super::{Dialect, Position};

pub(super) fn emit(script: &Function<'_>, dialect: Dialect) -> Result<(String, Library)> {
    let mut emitter = Emitter { dialect, ..Emitter::default() };
    let data = script.parameters.first().unwrap_or(&"");
    let parameters = parameters(script);
    emitter.write(format!("(function({parameters}, $hasNull) {{ if ($hasNull) $dropNulls(v_{data}); "));
    emitter.body(script, Inference::of_script(script, dialect))?;
    emitter.write("})");
    emitter.library.is_legacy = dialect == Dialect::Legacy;
    Ok((format!("'use strict'; {}{}", emitter.checks, emitter.out), emitter.library))
}

fn parameters(function: &Function<'_>) -> String {
    function.parameters.iter().map(|name| format!("v_{name}")).collect::<Vec<_>>().join(", ")
}

/// `value` converted to a declared type.
fn converted(kind: Option<&str>, value: String) -> String {
    match kind {
        Some(kind) => format!("$convert(\"{kind}\", {value})"),
        None => value,
    }
}

#[derive(Default)]
struct Scope<'a> {
    /// With the type of the latest declaration.
    variables: BTreeMap<&'a str, Option<&'static str>>,
    functions: BTreeSet<&'a str>,
}

#[derive(Default)]
struct Emitter<'a> {
    dialect: Dialect,
    out: String,
    /// Statements that run when the script is compiled.
    checks: String,
    /// The line of the script that the output has reached.
    line: usize,
    scopes: Vec<Scope<'a>>,
    /// Of the function that is being written.
    types: Inference<'a>,
    library: Library,
}

impl<'a> Emitter<'a> {
    fn write(&mut self, text: impl AsRef<str>) {
        self.out.push_str(text.as_ref());
    }

    fn go_to(&mut self, at: Position) {
        self.write("\n".repeat(at.line.saturating_sub(self.line)));
        self.line = self.line.max(at.line);
    }

    /// The type of a variable that exists.
    fn variable(&self, name: &str) -> Option<Option<&'static str>> {
        self.scopes.iter().rev().find_map(|scope| scope.variables.get(name).copied())
    }

    fn body(&mut self, function: &Function<'a>, types: Inference<'a>) -> Result<()> {
        let names = &function.names;
        let implicit = names.assigned.iter().filter(|name| self.variable(name).is_none());
        let locals: BTreeSet<_> = names.declared.iter().chain(implicit).copied().cold_collect();
        for name in &locals {
            self.write(format!("var v_{name}; "));
        }
        let variables = locals.iter().chain(&function.parameters).map(|name| (*name, None)).cold_collect();
        self.scopes.push(Scope { variables, functions: names.functions.clone() });
        let outer = std::mem::replace(&mut self.types, types);
        self.statements(&function.body, true)?;
        self.types = outer;
        self.write(" return null; ");
        self.scopes.pop();
        Ok(())
    }

    /// With `is_tail`, the function returns the value of the last statement.
    fn statements(&mut self, block: &Block<'a>, is_tail: bool) -> Result<()> {
        let last = block.iter().rposition(|(statement, _)| !matches!(statement, Statement::Function(..)));
        for (index, (statement, at)) in block.iter().enumerate() {
            self.go_to(*at);
            self.statement(statement, is_tail && Some(index) == last)?;
        }
        Ok(())
    }

    fn block(&mut self, head: String, block: &Block<'a>, is_tail: bool) -> Result<()> {
        self.write(head + " { ");
        self.statements(block, is_tail)?;
        self.write(" } ");
        Ok(())
    }

    fn statement(&mut self, statement: &Statement<'a>, is_tail: bool) -> Result<()> {
        let result = if is_tail { "return " } else { "" };
        let text = match statement {
            Statement::Expression(value) => format!("{result}{};", self.value(value)?),
            Statement::Declare(variables) => {
                let each =
                    variables.iter().map(|(variable, value)| self.declaration(*variable, value.as_ref()));
                format!("{result}{};", each.collect::<Result<Vec<_>>>()?.join(", "))
            }
            Statement::Return(None) => "return null;".to_owned(),
            Statement::Return(Some(value)) => format!("return {};", self.value(value)?),
            Statement::Jump(word) => format!("{word};"),
            Statement::Function(name, function) => {
                self.write(format!("function f_{name}({}) {{ ", parameters(function)));
                self.body(function, self.types.of_inner(function))?;
                "}".to_owned()
            }
            Statement::If { branches, otherwise } => {
                for (condition, block) in branches {
                    self.go_to(condition.at);
                    let head = format!("if ({})", self.condition(condition)?);
                    self.block(head, block, is_tail)?;
                    self.write("else ");
                }
                return self.block(String::new(), otherwise, is_tail);
            }
            Statement::Loop { start, condition, steps, body } => {
                self.statements(start, false)?;
                let condition = condition.as_ref().map(|condition| self.condition(condition)).transpose()?;
                let head = format!("for (; {}; {})", condition.unwrap_or_default(), self.values(steps)?);
                return self.block(head, body, false);
            }
            Statement::DoWhile(body, condition) => {
                self.block("do".to_owned(), body, false)?;
                format!("while ({});", self.condition(condition)?)
            }
            Statement::ForEach(variable, items, body) => return self.for_each(*variable, items, body),
            Statement::Switch(subject, cases) => return self.switch(subject, cases),
        };
        self.write(text);
        Ok(())
    }

    fn declaration(&mut self, (name, kind): Variable<'a>, value: Option<&Expression<'a>>) -> Result<String> {
        let (value, inferred) = match value {
            Some(value) => (self.value(value)?, self.types.of(value)),
            None => ("null".to_owned(), Type::Unknown),
        };
        match kind {
            Some(kind) => self.types.declare(name, self.types.named(kind)),
            None => self.types.assign(name, inferred),
        }
        if let Some(slot) = self.scopes.iter_mut().rev().find_map(|scope| scope.variables.get_mut(name)) {
            *slot = kind;
        }
        Ok(format!("v_{name} = {}", converted(kind, value)))
    }

    fn for_each(
        &mut self,
        (name, kind): Variable<'a>,
        items: &Expression<'a>,
        body: &Block<'a>,
    ) -> Result<()> {
        let (items, item) = (self.value(items)?, converted(kind, "$item".to_owned()));
        self.types.declare(name, Type::Unknown);
        self.scopes.push(Scope { variables: [(name, kind)].into(), ..Scope::default() });
        self.block(format!("for (const $item of $items({items})) {{ let v_{name} = {item};"), body, false)?;
        self.write("}");
        self.scopes.pop();
        Ok(())
    }

    fn switch(
        &mut self,
        subject: &Expression<'a>,
        cases: &[(Option<Expression<'a>>, Block<'a>)],
    ) -> Result<()> {
        let subject = self.value(subject)?;
        self.write(format!("{{ const $subject = {subject}; switch (true) {{ "));
        for (value, body) in cases {
            let head = match value {
                Some(value) => format!("case $eq($subject, {}):", self.value(value)?),
                None => "default:".to_owned(),
            };
            self.block(head, body, false)?;
        }
        self.write("} }");
        Ok(())
    }

    fn condition(&mut self, expression: &Expression<'a>) -> Result<String> {
        Ok(format!("$test({})", self.value(expression)?))
    }

    fn values(&mut self, items: &[Expression<'a>]) -> Result<String> {
        Ok(items.iter().map(|item| self.value(item)).collect::<Result<Vec<_>>>()?.join(", "))
    }

    /// The result needs no parentheses as an operand.
    fn value(&mut self, expression: &Expression<'a>) -> Result<String> {
        let at = expression.at;
        Ok(match &*expression.kind {
            Kind::Literal { text, kind: Type::Double } if !text.contains('.') => format!("$double({text})"),
            Kind::Literal { text, .. } => text.clone(),
            Kind::Name(name) if self.variable(name).is_some() => format!("v_{name}"),
            Kind::Name(name) => return Err(at.error(format_args!("unknown variable `{name}`"))),
            Kind::List(items) => format!("[{}]", self.values(items)?),
            Kind::Map(entries) => {
                let each = entries.iter().map(|(key, value)| Ok(format!("{key}, {}", self.value(value)?)));
                format!("$map([{}])", each.collect::<Result<Vec<_>>>()?.join(", "))
            }
            Kind::Call(name, arguments) if self.scopes.iter().any(|scope| scope.functions.contains(name)) => {
                format!("f_{name}({})", self.values(arguments)?)
            }
            Kind::Call(name, arguments) => self.helper(name, arguments, at)?,
            Kind::Access { .. } => {
                let (guards, value) = self.chain(expression)?;
                let opened: String =
                    guards.iter().map(|guard| format!("$unlessNull({guard}, ($v) => ")).collect();
                format!("{opened}{value}{}", ")".repeat(guards.len()))
            }
            Kind::Cast(kind @ ("byte" | "short" | "int" | "long"), operand)
                if self.types.of(operand) == Type::Char =>
            {
                converted(Some(kind), format!("$string({}).charCodeAt(0)", self.value(operand)?))
            }
            Kind::Cast(kind, operand) => converted(Some(kind), self.value(operand)?),
            Kind::InstanceOf(operand, class) => {
                self.library.require_instanceof();
                format!("$isInstance({}, \"{class}\")", self.value(operand)?)
            }
            Kind::Unary("!", operand) => format!("(!{})", self.condition(operand)?),
            Kind::Unary("~", operand) => format!("$xor({}, -1)", self.value(operand)?),
            Kind::Unary("-", operand) => format!("$negate({})", self.value(operand)?),
            Kind::Unary(_, operand) => format!("$typed({})", self.value(operand)?),
            Kind::Binary(Operator { function: logical @ ("&&" | "||"), .. }, left, right) => {
                format!("({} {logical} {})", self.condition(left)?, self.condition(right)?)
            }
            Kind::Binary(operator, left, right) => {
                let text = self.value(left)?;
                let function =
                    if operator.symbol == "/" { self.types.division(left, right) } else { operator.function };
                self.operation(function, &text, right)?
            }
            Kind::Conditional([condition, then, otherwise]) => {
                format!(
                    "({} ? {} : {})",
                    self.condition(condition)?,
                    self.value(then)?,
                    self.value(otherwise)?
                )
            }
            Kind::Assign { target, operator, value, is_postfix } => {
                self.assignment(target, *operator, value, *is_postfix)?
            }
        })
    }

    /// `function` is the library's function for a binary operator.
    fn operation(&mut self, function: &str, left: &str, right: &Expression<'a>) -> Result<String> {
        // Beside a double, the type of the other operand does not matter.
        if let Kind::Literal { text, kind: Type::Double } = &*right.kind {
            match function {
                "$lt" | "$le" | "$gt" | "$ge" | "$eq" | "$ne" => {
                    return Ok(format!("{function}({left}, {text})"));
                }
                "$sub" => return Ok(format!("$double($number({left}) - {text})")),
                "$mul" => return Ok(format!("$double($number({left}) * {text})")),
                "$div" | "$quotient" | "$ratio" => return Ok(format!("$double($number({left}) / {text})")),
                _ => {}
            }
        }
        self.library.tells_types |= matches!(function, "$div" | "$quotient");
        if function == "$matches" {
            self.pattern(right);
        }
        Ok(format!("{function}({left}, {})", self.value(right)?))
    }

    /// Notes a regular expression.
    fn pattern(&mut self, pattern: &Expression<'a>) {
        self.library.has_patterns = true;
        self.check_literal("$checkPattern", pattern);
    }

    /// A literal text is checked when the script is compiled, so that it does not fail each message.
    fn check_literal(&mut self, check: &str, argument: &Expression<'a>) {
        if let Kind::Literal { text, kind: Type::Text } = &*argument.kind {
            let Position { line, column } = argument.at;
            self.checks += &format!("{check}({text}, {line}, {column}); ");
        }
    }

    fn helper(&mut self, name: &str, arguments: &[Expression<'a>], at: Position) -> Result<String> {
        self.library.require_helper(name, arguments.len(), self.dialect, at)?;
        if let ("String.format", Some(format)) = (name, arguments.first()) {
            self.check_literal("$checkFormat", format);
        }
        Ok(format!("$helpers[\"{name}\"]({})", self.values(arguments)?))
    }

    /// A chain of accesses: the values that end it if they are null, and its result. Each refers to the one before
    /// it as `$v`.
    fn chain(&mut self, expression: &Expression<'a>) -> Result<(Vec<String>, String)> {
        let Kind::Access { target, access, is_null_safe } = &*expression.kind else {
            return Ok((Vec::new(), self.value(expression)?));
        };
        if let Kind::Name(class) = *target.kind
            && self.variable(class).is_none()
            && class.starts_with(char::is_uppercase)
            && let Access::Member(name) | Access::Method(name, _) = access
        {
            let arguments =
                if let Access::Method(_, arguments) = access { arguments.as_slice() } else { &[] };
            return Ok((Vec::new(), self.helper(&format!("{class}.{name}"), arguments, target.at)?));
        }
        let (mut guards, mut value) = self.chain(target)?;
        let mut guard = |value: String| {
            if !is_null_safe {
                return value;
            }
            guards.push(value);
            "$v".to_owned()
        };
        value = guard(value);
        value = match access {
            Access::Member(name) => {
                self.library.allow_getter(name);
                format!("$member({value}, \"{name}\")")
            }
            Access::Index(index) => format!("$index({value}, {})", self.value(index)?),
            Access::Method(name, arguments) => {
                self.library.require_method(name, arguments.len(), expression.at)?;
                if let ("matches" | "split" | "replaceAll" | "replaceFirst", Some(pattern)) =
                    (*name, arguments.first())
                {
                    self.pattern(pattern);
                }
                format!("$invoke({value}, \"{name}\", [{}])", self.values(arguments)?)
            }
        };
        value = guard(value);
        Ok((guards, value))
    }

    fn assignment(
        &mut self,
        target: &Expression<'a>,
        operator: Option<&Operator>,
        value: &Expression<'a>,
        is_postfix: bool,
    ) -> Result<String> {
        let old = if let Kind::Name(_) = *target.kind { self.value(target)? } else { "$old".to_owned() };
        let new = match operator {
            Some(operator) => self.operation(operator.function, &old, value)?,
            None => self.value(value)?,
        };
        let (container, key) = match &*target.kind {
            Kind::Name(name) => {
                let inferred = if operator.is_some() { Type::Unknown } else { self.types.of(value) };
                self.types.assign(name, inferred);
                let assigned = format!("({old} = {})", converted(self.variable(name).flatten(), new));
                return Ok(if is_postfix { format!("[{old}, {assigned}][0]") } else { assigned });
            }
            Kind::Access { target, access: Access::Member(name), .. } => {
                (self.value(target)?, format!("\"{name}\""))
            }
            Kind::Access { target, access: Access::Index(index), .. } => {
                (self.value(target)?, self.value(index)?)
            }
            _ => return Err(target.at.error("only a variable, a member or an element can be assigned")),
        };
        Ok(match operator {
            Some(_) => format!("$update({container}, {key}, ($old) => {new}, {is_postfix})"),
            None => format!("$assign({container}, {key}, {new})"),
        })
    }
}
