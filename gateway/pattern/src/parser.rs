//! Builds the tree of a pattern without recursion. Groups capture nothing.

use std::mem::{replace, take};

use model::Result;
use regex_syntax::hir::{Class, ClassUnicode, Dot, Hir, Look, Repetition};

use super::class::{self, ClassReader};
use super::scanner::{Count, Scanner};
use super::{Charge, Extent};

/// RE2's limit on a count, and on the product of nested counts.
const COPIES_MAX: u32 = 1_000;
/// The tree is compiled recursively.
const HEIGHT_MAX: usize = 250;
// Estimates of the memory in the tree and in the automaton.
const NODE_BYTES: usize = 256;
const LITERAL_BYTES: usize = 64;

pub(super) fn parse(pattern: &str, extent: Extent, charge: Charge<'_>) -> Result<Hir> {
    let dot_matches_newline = extent == Extent::Whole;
    let mut parser = Parser {
        scanner: Scanner::new(pattern),
        charge,
        group: Group::new(Flags { ignores_case: false, is_multi_line: false, dot_matches_newline }),
        outer: Vec::new(),
        may_have_posix_class: true,
    };
    let mut was_repetition = false;
    while !parser.scanner.rest.is_empty() {
        let count = parser.scanner.repetition();
        match count {
            Some(_) if was_repetition => return Err(parser.scanner.error("nested repetition operator")),
            Some(count) => parser.repeat(count)?,
            None => parser.token()?,
        }
        was_repetition = count.is_some();
    }
    if !parser.outer.is_empty() {
        return Err(parser.scanner.error("missing closing )"));
    }
    Ok(parser.end_group()?.tree)
}

struct Parser<'a, 'p> {
    scanner: Scanner<'p>,
    charge: Charge<'a>,
    group: Group,
    /// The groups around `group`.
    outer: Vec<Group>,
    may_have_posix_class: bool,
}

/// A group that is still open.
struct Group {
    flags: Flags,
    alternatives: Vec<Node>,
    /// The current alternative. `literal` follows it.
    sequence: Vec<Node>,
    literal: String,
}

#[derive(Clone, Copy)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
}

struct Node {
    tree: Hir,
    /// The bytes that each copy of it takes.
    cost: usize,
    height: usize,
    /// The largest product of nested counts in it.
    copies: u32,
}

impl Group {
    const fn new(flags: Flags) -> Self {
        Self { flags, alternatives: Vec::new(), sequence: Vec::new(), literal: String::new() }
    }
}

impl<'p> Parser<'_, 'p> {
    fn token(&mut self) -> Result<()> {
        let (start, flags) = (self.scanner, self.group.flags);
        let look = match self.scanner.character() {
            Some('(') => return self.open_group(),
            Some(')') => return self.close_group(),
            Some('|') => return self.end_alternative(),
            Some('[') => return self.classes().bracketed().and_then(|class| self.push_class(class)),
            Some('.') => {
                let dot = if flags.dot_matches_newline { Dot::AnyChar } else { Dot::AnyCharExceptLF };
                return self.push_leaf(Hir::dot(dot), NODE_BYTES);
            }
            Some('^') if flags.is_multi_line => Look::StartLF,
            Some('$') if flags.is_multi_line => Look::EndLF,
            Some('^') => Look::Start,
            Some('$') => Look::End,
            Some('\\') if self.scanner.take("A") => Look::Start,
            Some('\\') if self.scanner.take("z") => Look::End,
            Some('\\') if self.scanner.take("b") => Look::WordAscii,
            Some('\\') if self.scanner.take("B") => Look::WordAsciiNegate,
            Some('\\') if self.scanner.take("Q") => {
                let text = self.scanner.until(r"\E").unwrap_or_else(|| take(&mut self.scanner.rest));
                return text.chars().try_for_each(|character| self.push_literal(character.into()));
            }
            _ => {
                self.scanner = start;
                return match self.classes().escaped()? {
                    Some(class) => self.push_class(class),
                    None => self.scanner.code_point().and_then(|code| self.push_literal(code)),
                };
            }
        };
        self.push_leaf(Hir::look(look), 0)
    }

    fn classes(&mut self) -> ClassReader<'_, 'p> {
        ClassReader {
            scanner: &mut self.scanner,
            charge: &mut *self.charge,
            ignores_case: self.group.flags.ignores_case,
            may_have_posix_class: &mut self.may_have_posix_class,
        }
    }

    fn push_literal(&mut self, code: u32) -> Result<()> {
        let has_one_case = |character: &char| character.is_ascii() && !character.is_ascii_alphabetic();
        match char::from_u32(code)
            .filter(|character| !self.group.flags.ignores_case || has_one_case(character))
        {
            Some(character) => {
                self.group.literal.push(character);
                Ok(())
            }
            None => {
                let class = self.classes().finish(class::range(code, code), false)?;
                self.push_class(class)
            }
        }
    }

    fn push_class(&mut self, class: ClassUnicode) -> Result<()> {
        let bytes = class::cost(&class);
        self.push_leaf(Hir::class(Class::Unicode(class)), bytes)
    }

    fn push_leaf(&mut self, tree: Hir, bytes: usize) -> Result<()> {
        self.end_literal()?;
        let cost = NODE_BYTES + bytes;
        (self.charge)(cost)?;
        self.group.sequence.push(Node { tree, cost, height: 1, copies: 1 });
        Ok(())
    }

    fn end_literal(&mut self) -> Result<()> {
        let literal = take(&mut self.group.literal);
        if literal.is_empty() {
            return Ok(());
        }
        let bytes = literal.len() * LITERAL_BYTES;
        self.push_leaf(Hir::literal(literal.into_bytes()), bytes)
    }

    fn repeat(&mut self, Count { min, max }: Count) -> Result<()> {
        // Only the last character of a literal repeats.
        if let Some(last) = self.group.literal.pop() {
            self.push_class(class::range(last.into(), last.into()))?;
        }
        let sub = self.group.sequence.pop().ok_or_else(|| self.scanner.error("nothing to repeat"))?;
        let times = max.unwrap_or(min.max(1));
        let copies = sub.copies.saturating_mul(times).max(1);
        if copies > COPIES_MAX || times < min {
            return Err(self.scanner.error("invalid repeat count"));
        }
        let cost = NODE_BYTES.saturating_add(sub.cost.saturating_mul(times as usize));
        (self.charge)(cost.saturating_sub(sub.cost))?;
        let height = self.above(sub.height)?;
        let tree = Hir::repetition(Repetition { min, max, greedy: true, sub: Box::new(sub.tree) });
        self.group.sequence.push(Node { tree, cost, height, copies });
        Ok(())
    }

    /// Reads what follows a `(`: the start of a group, or flags for the rest of the current one.
    fn open_group(&mut self) -> Result<()> {
        let mut flags = self.group.flags;
        if self.scanner.take("?P<") || self.scanner.take("?<") {
            let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
            if !self.scanner.until(">").is_some_and(|name| !name.is_empty() && name.bytes().all(is_word)) {
                return Err(self.scanner.error("invalid named capture"));
            }
        } else if self.scanner.take("?") {
            self.read_flags(&mut flags, true);
            let is_valid = !self.scanner.take("-") || self.read_flags(&mut flags, false);
            if is_valid && self.scanner.take(")") {
                self.group.flags = flags;
                return Ok(());
            }
            if !(is_valid && self.scanner.take(":")) {
                return Err(self.scanner.error("invalid flags or unsupported Perl syntax"));
            }
        }
        self.end_literal()?;
        (self.charge)(NODE_BYTES)?;
        self.outer.push(replace(&mut self.group, Group::new(flags)));
        Ok(())
    }

    /// Returns whether there was a flag.
    fn read_flags(&mut self, flags: &mut Flags, value: bool) -> bool {
        let length = self.scanner.rest.len();
        loop {
            if self.scanner.take("i") {
                flags.ignores_case = value;
            } else if self.scanner.take("m") {
                flags.is_multi_line = value;
            } else if self.scanner.take("s") {
                flags.dot_matches_newline = value;
            } else if !self.scanner.take("U") {
                return self.scanner.rest.len() < length;
            }
        }
    }

    fn close_group(&mut self) -> Result<()> {
        let mut outer = self.outer.pop().ok_or_else(|| self.scanner.error("unexpected )"))?;
        outer.sequence.push(self.end_group()?);
        self.group = outer;
        Ok(())
    }

    fn end_alternative(&mut self) -> Result<()> {
        self.end_literal()?;
        let sequence = take(&mut self.group.sequence);
        let alternative = self.combine(sequence, Hir::concat)?;
        self.group.alternatives.push(alternative);
        Ok(())
    }

    fn end_group(&mut self) -> Result<Node> {
        self.end_alternative()?;
        let alternatives = take(&mut self.group.alternatives);
        self.combine(alternatives, Hir::alternation)
    }

    fn combine(&mut self, nodes: Vec<Node>, join: fn(Vec<Hir>) -> Hir) -> Result<Node> {
        let nodes = match <[Node; 1]>::try_from(nodes) {
            Ok([only]) => return Ok(only),
            Err(nodes) => nodes,
        };
        let cost = nodes.iter().fold(NODE_BYTES, |sum, node| sum.saturating_add(node.cost));
        // Joining copies the children of nested nodes, so this bounds its time.
        (self.charge)(NODE_BYTES + cost / 16)?;
        let height = self.above(nodes.iter().map(|node| node.height).max().unwrap_or(0))?;
        let copies = nodes.iter().map(|node| node.copies).max().unwrap_or(1);
        Ok(Node { tree: join(nodes.into_iter().map(|node| node.tree).collect()), cost, height, copies })
    }

    fn above(&self, height: usize) -> Result<usize> {
        if height < HEIGHT_MAX {
            Ok(height + 1)
        } else {
            Err(self.scanner.error("the pattern nests too deeply"))
        }
    }
}
