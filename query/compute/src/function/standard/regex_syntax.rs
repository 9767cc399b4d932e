//! Translates PostgreSQL's regular expressions to the syntax of the `regex` crate.
//!
//! Escapes that PostgreSQL lacks, such as `\p{Greek}`, pass through. So does `\b`, which is a word boundary here.

use std::str::Chars;

use model::{Code, Error, Result};

/// The options of a pattern: flags of a function, or `(?letters)` at its start.
#[derive(Clone, Copy, Default)]
struct Options {
    ignores_case: bool,
    /// `.` and `[^..]` do not match a line end.
    stays_in_line: bool,
    /// `^` and `$` match at line ends.
    anchors_at_lines: bool,
    ignores_spaces: bool,
    is_literal: bool,
}

impl Options {
    /// `None` for an unknown letter.
    fn with(mut self, letters: &str) -> Option<Self> {
        for letter in letters.chars() {
            match letter {
                'i' | 'c' => self.ignores_case = letter == 'i',
                'n' | 'm' | 'p' | 'w' | 's' => {
                    self.stays_in_line = matches!(letter, 'n' | 'm' | 'p');
                    self.anchors_at_lines = matches!(letter, 'n' | 'm' | 'w');
                }
                'x' | 't' => self.ignores_spaces = letter == 'x',
                'q' => self.is_literal = true,
                _ => return None,
            }
        }
        Some(self)
    }

    fn prefix(self) -> String {
        let flags = [
            (self.ignores_case, "(?i)"),
            (!self.stays_in_line, "(?s)"),
            (self.anchors_at_lines, "(?m)"),
            (self.ignores_spaces && !self.is_literal, "(?x)"),
        ];
        flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).collect()
    }
}

/// A pattern for the `regex` crate.
pub(super) struct Translated {
    pub(super) pattern: String,
    /// PostgreSQL takes the longest match, and the crate the first alternative that matches. Whether these can differ.
    pub(super) needs_longest: bool,
}

pub(super) fn translate(pattern: &str, flags: &str) -> Result<Translated> {
    let options = Options::default().with(&flags.replace('g', "")).ok_or_else(|| {
        Error::with(Code::ParameterValue, format_args!("unknown flags {flags:?} of a regular expression"))
            .hint("use g, i, c, n, m, p, w, s, x, t or q")
    })?;
    let (options, body) = leading_options(pattern, options);
    let mut out = options.prefix();
    if options.is_literal {
        return Ok(Translated { pattern: out + &regex::escape(body), needs_longest: false });
    }
    let (mut rest, mut previous) = (body.chars(), ' ');
    let (mut has_choice, mut is_lazy) = (false, false);
    while let Some(character) = rest.next() {
        match character {
            '\\' => escape(&mut rest, &mut out),
            '[' => bracket(&mut rest, options, &mut out)?,
            '{' if !rest.as_str().starts_with(|next: char| next.is_ascii_digit()) => out.push_str(r"\{"),
            _ => out.push(character),
        }
        has_choice |= character == '|' || (previous == ')' && matches!(character, '?' | '*' | '+' | '{'));
        is_lazy |= character == '?' && matches!(previous, '?' | '*' | '+' | '}');
        previous = character;
    }
    Ok(Translated { pattern: out, needs_longest: has_choice && !is_lazy })
}

/// Applies the options at the start of `pattern`, and returns the rest of it.
fn leading_options(pattern: &str, options: Options) -> (Options, &str) {
    if let Some(body) = pattern.strip_prefix("***=") {
        return (Options { is_literal: true, ..options }, body);
    }
    let embedded = pattern.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
    let embedded = embedded.filter(|_| !options.is_literal);
    embedded.and_then(|(letters, body)| Some((options.with(letters)?, body))).unwrap_or((options, pattern))
}

/// Translates what follows a backslash.
fn escape(rest: &mut Chars<'_>, out: &mut String) {
    // The parser reports a backslash at the end.
    let Some(character) = rest.next() else { return out.push('\\') };
    match character {
        'm' => out.push_str(r"\b{start}"),
        'M' => out.push_str(r"\b{end}"),
        'y' => out.push_str(r"\b"),
        'Y' => out.push_str(r"\B"),
        'Z' => out.push_str(r"\z"),
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'e' => out.push_str(r"\x1B"),
        _ if character.is_ascii_alphanumeric() => {
            out.extend(['\\', character]);
            if matches!(character, 'p' | 'P' | 'x' | 'u') && rest.as_str().starts_with('{') {
                out.extend(rest.take_while(|next| *next != '}').chain(['}']));
            }
        }
        _ => literal(character, out),
    }
}

fn literal(character: char, out: &mut String) {
    // `\<` and `\>` would be word boundaries.
    if character == ' ' || (character.is_ascii_punctuation() && !matches!(character, '<' | '>')) {
        out.push('\\');
    }
    out.push(character);
}

/// Translates what follows `[`. The crate would read `[`, `&&`, `--` and `~~` as operations on sets.
fn bracket(rest: &mut Chars<'_>, options: Options, out: &mut String) -> Result<()> {
    for (boundary, translated) in [("[:<:]]", r"\b{start}"), ("[:>:]]", r"\b{end}")] {
        if skip(rest, boundary) {
            out.push_str(translated);
            return Ok(());
        }
    }
    let is_negated = skip(rest, "^");
    out.push_str(match (is_negated, options.stays_in_line) {
        (true, true) => r"[^\n",
        (true, false) => "[^",
        (false, _) => "[",
    });
    let start = out.len();
    while let Some(character) = rest.next() {
        let is_first = out.len() == start;
        match character {
            ']' if !is_first => {
                out.push(']');
                return Ok(());
            }
            '[' if rest.as_str().starts_with([':', '.', '=']) => out.push_str(class(rest, options)?),
            '\\' => escape(rest, out),
            '-' if !is_first && !rest.as_str().starts_with(']') => out.push('-'),
            _ => literal(character, out),
        }
    }
    Err(Error::with(Code::RegexSyntax, "a [ has no ]").hint(r"write \[ for the character itself"))
}

fn skip(rest: &mut Chars<'_>, prefix: &str) -> bool {
    let after = rest.as_str().strip_prefix(prefix);
    after.map(|after| *rest = after.chars()).is_some()
}

/// Translates what follows the `[` of a class such as `[:alpha:]`. The crate's own classes have only ASCII letters.
fn class(rest: &mut Chars<'_>, options: Options) -> Result<&'static str> {
    const CLASSES: [(&str, &str); 14] = [
        (":alnum:]", r"\p{Alphabetic}[0-9]"),
        (":alpha:]", r"\p{Alphabetic}"),
        (":ascii:]", "[:ascii:]"),
        (":blank:]", "[:blank:]"),
        (":cntrl:]", r"\p{Cc}"),
        (":digit:]", "[:digit:]"),
        (":graph:]", r"[^\s\p{Cc}]"),
        (":lower:]", r"\p{Lowercase}"),
        (":print:]", r"\P{Cc}"),
        (":punct:]", r"[\p{P}\p{S}]"),
        (":space:]", r"\s"),
        (":upper:]", r"\p{Uppercase}"),
        (":word:]", r"\w"),
        (":xdigit:]", "[:xdigit:]"),
    ];
    // Without case, these are all letters, also those that have no case.
    if options.ignores_case && (skip(rest, ":lower:]") || skip(rest, ":upper:]")) {
        return Ok(r"\p{Alphabetic}");
    }
    CLASSES.into_iter().find_map(|(name, translated)| skip(rest, name).then_some(translated)).ok_or_else(
        || {
            Error::with(Code::RegexSyntax, "unknown character class")
                .hint("use one such as [[:alpha:]] or [[:digit:]]")
        },
    )
}
