//! Character classes.

use model::Result;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::Charge;
use super::scanner::Scanner;

/// The memory of a range in the tree and in the automaton, where it can take several UTF-8 sequences.
const ASCII_RANGE_BYTES: usize = 16;
const UNICODE_RANGE_BYTES: usize = 128;

pub(super) fn cost(class: &ClassUnicode) -> usize {
    class
        .iter()
        .map(|range| if range.end().is_ascii() { ASCII_RANGE_BYTES } else { UNICODE_RANGE_BYTES })
        .sum()
}

/// The code points from `first` to `last`, without surrogates.
pub(super) fn range(first: u32, last: u32) -> ClassUnicode {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    ClassUnicode::new((first <= last).then(|| ClassUnicodeRange::new(first, last)))
}

/// Reads the classes of one position in a pattern.
pub(super) struct ClassReader<'a, 'p> {
    pub scanner: &'a mut Scanner<'p>,
    pub charge: Charge<'a>,
    pub ignores_case: bool,
    /// Cleared once the rest of the pattern is known to have no `:]`, so that it is not searched again.
    pub may_have_posix_class: &'a mut bool,
}

impl ClassReader<'_, '_> {
    /// The class after a `[`. It has no nested classes and no set operations.
    pub fn bracketed(&mut self) -> Result<ClassUnicode> {
        let is_negated = self.scanner.take("^");
        // The first item can be a `]`.
        let mut ranges = self.item()?.ranges().to_vec();
        while !self.scanner.take("]") {
            ranges.extend_from_slice(self.item()?.ranges());
        }
        let mut class = ClassUnicode::new(ranges);
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    fn item(&mut self) -> Result<ClassUnicode> {
        if let Some(class) = self.posix()? {
            return Ok(class);
        }
        if let Some(class) = self.escaped()? {
            return Ok(class);
        }
        let first = self.scanner.code_point()?;
        let is_range = !self.scanner.rest.starts_with("-]") && self.scanner.take("-");
        let last = if is_range { self.scanner.code_point()? } else { first };
        if last < first {
            return Err(self.scanner.error("invalid character class range"));
        }
        self.finish(range(first, last), false)
    }

    /// A class such as `[:alpha:]`, if one comes next.
    fn posix(&mut self) -> Result<Option<ClassUnicode>> {
        let mut ahead = *self.scanner;
        if !(*self.may_have_posix_class && ahead.take("[:")) {
            return Ok(None);
        }
        let Some(name) = ahead.until(":]") else {
            *self.may_have_posix_class = false;
            return Ok(None);
        };
        *self.scanner = ahead;
        let (name, is_negated) = without_caret(name);
        let bounds = posix_bounds(name).ok_or_else(|| ahead.error("unknown character class"))?;
        self.finish(ascii(bounds), is_negated).map(Some)
    }

    /// A class such as `\d` or `\p{Greek}`, if one comes next.
    pub fn escaped(&mut self) -> Result<Option<ClassUnicode>> {
        let mut ahead = *self.scanner;
        let Some(letter) = ahead.take("\\").then(|| ahead.character()).flatten() else { return Ok(None) };
        let (class, has_caret) = match letter.to_ascii_lowercase() {
            'd' => (ascii(b"09"), false),
            's' => (ascii(b"\t\n\x0c\r  "), false),
            'w' => (ascii(b"09AZ__az"), false),
            'p' => property(&mut ahead).ok_or_else(|| ahead.error("unknown Unicode class"))?,
            _ => return Ok(None),
        };
        *self.scanner = ahead;
        self.finish(class, letter.is_ascii_uppercase() != has_caret).map(Some)
    }

    /// Case folding comes before negation, so `(?i)\W` does not match `k`, although `\W` matches the Kelvin sign.
    pub fn finish(&mut self, mut class: ClassUnicode, is_negated: bool) -> Result<ClassUnicode> {
        (self.charge)(size_of_val(class.ranges()))?;
        if self.ignores_case {
            // Folding visits every character, so this bounds its time.
            (self.charge)(class.iter().map(ClassUnicodeRange::len).sum())?;
            class.case_fold_simple();
        }
        if is_negated {
            class.negate();
        }
        Ok(class)
    }
}

fn without_caret(name: &str) -> (&str, bool) {
    name.strip_prefix('^').map_or((name, false), |name| (name, true))
}

/// `bounds` has the first and last character of each range.
fn ascii(bounds: &[u8]) -> ClassUnicode {
    let (ranges, _) = bounds.as_chunks::<2>();
    ClassUnicode::new(ranges.iter().map(|&[first, last]| ClassUnicodeRange::new(first.into(), last.into())))
}

fn posix_bounds(name: &str) -> Option<&'static [u8]> {
    Some(match name {
        "alnum" => b"09AZaz",
        "alpha" => b"AZaz",
        "ascii" => b"\x00\x7f",
        "blank" => b"\t\t  ",
        "cntrl" => b"\x00\x1f\x7f\x7f",
        "digit" => b"09",
        "graph" => b"!~",
        "lower" => b"az",
        "print" => b" ~",
        "punct" => b"!/:@[`{~",
        "space" => b"\t\r  ",
        "upper" => b"AZ",
        "word" => b"09AZ__az",
        "xdigit" => b"09AFaf",
        _ => return None,
    })
}

/// The general category or script after `\p`, and whether its name has a `^`.
fn property(scanner: &mut Scanner<'_>) -> Option<(ClassUnicode, bool)> {
    let name = if scanner.take("{") { scanner.until("}")?.to_owned() } else { scanner.character()?.into() };
    let (name, has_caret) = without_caret(&name);
    let name = name.replace([' ', '_', '-'], "").to_ascii_lowercase();
    if !name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        return None;
    }
    if matches!(name.as_str(), "cs" | "surrogate") {
        return Some((ClassUnicode::empty(), has_caret));
    }
    let tree =
        ["gc", "sc"].iter().find_map(|kind| regex_syntax::parse(&format!(r"\p{{{kind}={name}}}")).ok())?;
    let class = match tree.into_kind() {
        HirKind::Class(Class::Unicode(class)) => class,
        HirKind::Literal(literal) => {
            let only = str::from_utf8(&literal.0).ok()?.chars().next()?;
            range(only.into(), only.into())
        }
        _ => return None,
    };
    Some((class, has_caret))
}
