//! A regular expression that may match any part of a value, and the forms in which a query can evaluate it.

use model::Result;
use regex_syntax::hir::{Class, ClassUnicodeRange, Dot, Hir, HirKind, Look, Repetition};

use super::{Charge, Extent, Pattern, dialect, parser};

/// The most characters of a class that count as a list of literals. The tree of `a|b|c` is a class.
const CLASS_LITERALS_MAX: usize = 64;
/// A larger expression could exceed the 1 MiB that MATCH allows its automata.
const DIALECT_COST_MAX: usize = 64 << 10;

/// A parsed regular expression as InfluxQL reads it: it may match any part of a value, and `.` matches no line feed.
pub struct Expression {
    tree: Hir,
    cost: usize,
}

impl Expression {
    /// Time and memory are proportional to what is charged.
    pub fn parse(text: &str, charge: Charge<'_>) -> Result<Self> {
        let mut cost = 0_usize;
        let tree = parser::parse(text, Extent::Part, &mut |bytes| {
            cost = cost.saturating_add(bytes);
            charge(bytes)
        })?;
        Ok(Self { tree, cost })
    }

    /// The values that match, sorted and distinct, if the expression is a list such as `^(a|b|c)$`, `^a$` or `^$`.
    pub fn literals(&self) -> Option<Vec<String>> {
        let HirKind::Concat(parts) = self.tree.kind() else { return None };
        let [first, middle @ .., last] = parts.as_slice() else { return None };
        if !matches!((first.kind(), last.kind()), (HirKind::Look(Look::Start), HirKind::Look(Look::End))) {
            return None;
        }
        let mut values = match middle {
            [] => vec![String::new()],
            [only] => alternatives(only)?,
            _ => return None,
        };
        values.sort_unstable();
        values.dedup();
        Some(values)
    }

    /// A pattern with which the dialect's MATCH accepts the same values. `None` if there is none within its 128 bytes.
    pub fn dialect_text(&self) -> Option<String> {
        (self.cost <= DIALECT_COST_MAX).then(|| dialect::text(&self.tree)).flatten()
    }

    /// Builds the automaton.
    pub fn compile(self, charge: Charge<'_>) -> Result<Pattern> {
        // The automaton's own unanchored prefix skips bytes, and `\B` would match inside a character.
        let skip = Repetition { min: 0, max: None, greedy: true, sub: Box::new(Hir::dot(Dot::AnyChar)) };
        Pattern::build(&Hir::concat(vec![Hir::repetition(skip), self.tree]), Extent::Part, charge)
    }
}

fn alternatives(tree: &Hir) -> Option<Vec<String>> {
    match tree.kind() {
        HirKind::Alternation(branches) => branches.iter().map(literal).collect(),
        HirKind::Class(Class::Unicode(class)) => {
            let count: usize = class.iter().map(ClassUnicodeRange::len).sum();
            let characters = class.iter().flat_map(|range| range.start()..=range.end());
            (count <= CLASS_LITERALS_MAX).then(|| characters.map(String::from).collect())
        }
        _ => literal(tree).map(|only| vec![only]),
    }
}

fn literal(tree: &Hir) -> Option<String> {
    match tree.kind() {
        HirKind::Empty => Some(String::new()),
        HirKind::Literal(literal) => String::from_utf8(literal.0.to_vec()).ok(),
        _ => None,
    }
}
