//! The syntax tree. The parser bounds its depth.

use std::collections::BTreeSet;

use super::Position;
use super::types::Type;

/// The script or one of its functions.
pub(super) struct Function<'a> {
    pub(super) parameters: Vec<&'a str>,
    pub(super) names: Names<'a>,
    pub(super) body: Block<'a>,
}

/// The names that a function's own statements introduce.
#[derive(Default)]
pub(super) struct Names<'a> {
    pub(super) declared: BTreeSet<&'a str>,
    /// An assignment declares its variable, unless an enclosing function has it.
    pub(super) assigned: BTreeSet<&'a str>,
    pub(super) functions: BTreeSet<&'a str>,
    /// The variables that the enclosing blocks have declared so far, with the depth of the block.
    pub(super) visible: Vec<(&'a str, usize)>,
    pub(super) block_depth: usize,
    /// The variables that it declares or assigns, and that are declared and visible where it is defined. It shares them.
    pub(super) inherited: BTreeSet<&'a str>,
}

pub(super) type Block<'a> = Vec<(Statement<'a>, Position)>;

/// A name and a type, which is absent for `var`.
pub(super) type Variable<'a> = (&'a str, Option<&'static str>);

pub(super) enum Statement<'a> {
    Expression(Expression<'a>),
    Declare(Vec<(Variable<'a>, Option<Expression<'a>>)>),
    Function(&'a str, Function<'a>),
    Return(Option<Expression<'a>>),
    /// `break` or `continue`.
    Jump(&'a str),
    If {
        branches: Vec<(Expression<'a>, Block<'a>)>,
        otherwise: Block<'a>,
    },
    /// `for`, `while` and `until`.
    Loop {
        start: Block<'a>,
        condition: Option<Expression<'a>>,
        steps: Vec<Expression<'a>>,
        body: Block<'a>,
    },
    DoWhile(Block<'a>, Expression<'a>),
    ForEach(Variable<'a>, Expression<'a>, Block<'a>),
    /// The case without a value is `default`.
    Switch(Expression<'a>, Vec<(Option<Expression<'a>>, Block<'a>)>),
}

pub(super) struct Expression<'a> {
    pub(super) kind: Box<Kind<'a>>,
    pub(super) at: Position,
    /// The levels of expressions inside it.
    pub(super) height: usize,
    pub(super) is_parenthesized: bool,
}

pub(super) enum Kind<'a> {
    /// As JavaScript spells it.
    Literal {
        text: String,
        kind: Type,
    },
    Name(&'a str),
    List(Vec<Expression<'a>>),
    /// The keys are JavaScript literals.
    Map(Vec<(String, Expression<'a>)>),
    Call(&'a str, Vec<Expression<'a>>),
    /// A member or a method of the target. A null-safe one ends the whole chain if it or its target is null.
    Access {
        target: Expression<'a>,
        access: Access<'a>,
        is_null_safe: bool,
    },
    Cast(&'static str, Expression<'a>),
    /// With the name of the library's test for the class.
    InstanceOf(Expression<'a>, &'static str),
    Unary(&'static str, Expression<'a>),
    Binary(&'static Operator, Expression<'a>, Expression<'a>),
    Conditional([Expression<'a>; 3]),
    /// `is_postfix` is for `x++` and `x--`, whose value is the old one.
    Assign {
        target: Expression<'a>,
        operator: Option<&'static Operator>,
        value: Expression<'a>,
        is_postfix: bool,
    },
}

pub(super) enum Access<'a> {
    Member(&'a str),
    Index(Expression<'a>),
    Method(&'a str, Vec<Expression<'a>>),
}

/// A binary operator.
pub(super) struct Operator {
    pub(super) symbol: &'static str,
    /// A higher one binds more tightly. All operators associate to the left.
    pub(super) precedence: u8,
    /// A function of the library, or `&&` or `||`.
    pub(super) function: &'static str,
}

impl Operator {
    pub(super) fn of(symbol: &str) -> Option<&'static Self> {
        const fn operator(symbol: &'static str, precedence: u8, function: &'static str) -> Operator {
            Operator { symbol, precedence, function }
        }
        const ALL: &[Operator] = &[
            operator("||", 2, "||"),
            operator("or", 2, "||"),
            operator("&&", 3, "&&"),
            operator("and", 3, "&&"),
            operator("|", 4, "$or"),
            operator("^", 5, "$xor"),
            operator("&", 6, "$and"),
            operator("==", 7, "$eq"),
            operator("===", 7, "$eq"),
            operator("!=", 7, "$ne"),
            operator("!==", 7, "$ne"),
            operator("<", 8, "$lt"),
            operator("<=", 8, "$le"),
            operator(">", 8, "$gt"),
            operator(">=", 8, "$ge"),
            operator("<<", 9, "$shl"),
            operator(">>", 9, "$shr"),
            operator(">>>", 9, "$ushr"),
            operator("+", 10, "$add"),
            operator("-", 10, "$sub"),
            operator("*", 11, "$mul"),
            operator("/", 11, "$div"),
            operator("%", 11, "$mod"),
            operator("**", 12, "$pow"),
            operator("contains", 13, "$contains"),
            operator("~=", 13, "$matches"),
        ];
        ALL.iter().find(|operator| operator.symbol == symbol)
    }
}

/// The library's conversion for a type name.
pub(super) fn type_of(name: &str) -> Option<&'static str> {
    Some(match name {
        "byte" | "Byte" => "byte",
        "short" | "Short" => "short",
        "int" => "int",
        "Integer" => "Integer",
        "long" => "long",
        "Long" => "Long",
        "float" | "Float" => "float",
        "double" | "Double" => "double",
        "boolean" | "Boolean" => "boolean",
        "char" => "char",
        "String" => "string",
        "Object" => "object",
        _ => return None,
    })
}

/// The library's test for a class after `instanceof`.
pub(super) fn class_of(name: &str) -> Option<&'static str> {
    Some(match without_package(name) {
        "Byte" => "byte",
        "Short" => "short",
        "Integer" => "int",
        "Long" => "long",
        "Double" => "double",
        "Number" => "number",
        "Boolean" => "boolean",
        "String" | "CharSequence" => "string",
        "Collection" | "List" | "ArrayList" => "list",
        "Map" | "HashMap" | "LinkedHashMap" => "map",
        // TBEL's dates are not those of `java.util`.
        "Date" if name == "Date" => "date",
        "Object" => "object",
        _ => return None,
    })
}

fn without_package(name: &str) -> &str {
    name.strip_prefix("java.lang.").or_else(|| name.strip_prefix("java.util.")).unwrap_or(name)
}
