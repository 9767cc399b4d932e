//! Writes a tree for the dialect's MATCH.
//!
//! MATCH has the syntax of the `regex` crate, but `.` also matches a line feed, and a backslash before most letters and
//! digits is dropped. So classes are spelled out, and only punctuation is escaped.

use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, Look, Repetition};

/// The longest pattern that MATCH takes.
const BYTES_MAX: usize = 128;

pub(super) fn text(tree: &Hir) -> Option<String> {
    let mut writer = Writer(String::new());
    writer.tree(tree)?;
    Some(writer.0)
}

/// Each method returns `None` if the text becomes too long, or if MATCH has no equivalent.
struct Writer(String);

impl Writer {
    fn tree(&mut self, tree: &Hir) -> Option<()> {
        match tree.kind() {
            HirKind::Empty => Some(()),
            HirKind::Literal(literal) => {
                str::from_utf8(&literal.0).ok()?.chars().try_for_each(|character| self.character(character))
            }
            HirKind::Class(Class::Unicode(class)) => self.class(class),
            HirKind::Look(Look::Start) => self.push("^"),
            HirKind::Look(Look::End) => self.push("$"),
            HirKind::Look(Look::StartLF) => self.push("(?m:^)"),
            HirKind::Look(Look::EndLF) => self.push("(?m:$)"),
            HirKind::Look(Look::WordAscii) => self.push(r"(?-u:\b)"),
            HirKind::Repetition(repetition) => self.repetition(repetition),
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| match part.kind() {
                HirKind::Alternation(_) => self.group(part),
                _ => self.tree(part),
            }),
            HirKind::Alternation(branches) => branches.iter().enumerate().try_for_each(|(index, branch)| {
                self.push(if index == 0 { "" } else { "|" })?;
                self.tree(branch)
            }),
            // MATCH searches bytes, so its `\B` also matches inside a character.
            HirKind::Look(_) | HirKind::Class(Class::Bytes(_)) | HirKind::Capture(_) => None,
        }
    }

    fn group(&mut self, tree: &Hir) -> Option<()> {
        self.push("(")?;
        self.tree(tree)?;
        self.push(")")
    }

    fn repetition(&mut self, Repetition { min, max, sub, .. }: &Repetition) -> Option<()> {
        match sub.kind() {
            HirKind::Class(_) => self.tree(sub)?,
            HirKind::Literal(literal) if literal.0.len() == 1 => self.tree(sub)?,
            _ => self.group(sub)?,
        }
        match (*min, *max) {
            (0, None) => self.push("*"),
            (1, None) => self.push("+"),
            (0, Some(1)) => self.push("?"),
            (min, None) => self.push(&format!("{{{min},}}")),
            (min, Some(max)) => self.push(&format!("{{{min},{max}}}")),
        }
    }

    fn class(&mut self, class: &ClassUnicode) -> Option<()> {
        let is_negated = class.ranges().last()?.end() == char::MAX;
        let mut listed = class.clone();
        if is_negated {
            listed.negate();
        }
        if listed.ranges().is_empty() {
            return self.push(".");
        }
        self.push(if is_negated { "[^" } else { "[" })?;
        for range in listed.iter() {
            self.character(range.start())?;
            if range.end() != range.start() {
                self.push("-")?;
                self.character(range.end())?;
            }
        }
        self.push("]")
    }

    fn character(&mut self, character: char) -> Option<()> {
        if regex_syntax::is_meta_character(character) {
            self.push("\\")?;
        }
        self.push(character.encode_utf8(&mut [0; 4]))
    }

    fn push(&mut self, text: &str) -> Option<()> {
        self.0.push_str(text);
        (self.0.len() <= BYTES_MAX).then_some(())
    }
}
