//! Changes statements by tokens and by bytes.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use sql::lexer::Lexer;

/// Values at the edges of their types, and text that ends or begins a token.
#[rustfmt::skip]
const EDGES: &[&str] = &[
    "0", "-0", "-1", "127", "128", "65536", "2147483648", "4294967296", "9223372036854775807", "-9223372036854775808",
    "18446744073709551615", "18446744073709551616", "1e308", "1e999", "1e-999", "1.", ".5", "1e", "1_0", "0x", "0x1F",
    "0b101", "0s", "1n", "9223372036854775807y", "1q", "''", "'\\x'", "'\\xF'", "'\\x00ff'", "'9999-12-31 23:59:59'",
    "'0000-00-00'", "'2024-02-30T25:00:00+99:99'", "'{\"a\":'", "'POINT(1'", "'温度😀'", "NULL", "now", "nan", "``", "\"\"",
    "'", "\"", "`", "\\", "(", ")", "[", "]", ",", ";", ".", "?", "$0", "$1", "$65536", "$$", "$a$", "E'\\", "U&'\\D800'",
    "X'f", "::", "--", "/*", "*/", "/*+", "\n", "\r", "\r\n", "\0", "\u{a0}", "\u{feff}", "温", "é", "İ",
];

pub(super) struct Mutator {
    /// Each statement as its tokens, with the blanks before them.
    statements: Vec<Vec<String>>,
    /// The distinct tokens of all statements.
    vocabulary: Vec<String>,
}

impl Mutator {
    pub(super) fn new<'a>(statements: impl IntoIterator<Item = &'a str>) -> Self {
        let statements: Vec<Vec<String>> = statements.into_iter().map(pieces).collect();
        let vocabulary: BTreeSet<&str> = statements.iter().flatten().map(|piece| piece.trim()).collect();
        let vocabulary = vocabulary.into_iter().map(|token| format!(" {token}")).collect();
        Self { statements, vocabulary }
    }

    /// A mutant of a statement, and the index of that statement.
    pub(super) fn mutant(&self, rng: &mut SmallRng) -> (String, usize) {
        let index = rng.random_range(0..self.statements.len());
        let mut tokens: Vec<&str> = self.statements[index].iter().map(String::as_str).collect();
        let changes_bytes = rng.random_ratio(1, 4);
        for _ in 0..*[1, 1, 1, 2, 2, 3, 6].choose(rng).unwrap() - usize::from(changes_bytes) {
            self.change_tokens(&mut tokens, rng);
        }
        let text = tokens.concat();
        (if changes_bytes { change_bytes(text.into_bytes(), rng) } else { text }, index)
    }

    fn change_tokens<'a>(&'a self, tokens: &mut Vec<&'a str>, rng: &mut SmallRng) {
        let range = short_range(tokens.len(), rng);
        let (start, one) = (range.start, range.start..tokens.len().min(range.start + 1));
        let word = self.vocabulary.choose(rng).unwrap().as_str();
        let edge = *EDGES.choose(rng).unwrap();
        let (replaced, new) = match rng.random_range(0..16) {
            0 => (range, Vec::new()),
            1 => (start..start, vec![word]),
            2 => (one, vec![word]),
            3 => (start..start, vec![edge]),
            4 => (one, vec![" ", edge]),
            5 => (range.clone(), [&["("], &tokens[range], &[")"]].concat()),
            6 => (start..start, tokens[range].repeat(if rng.random_ratio(1, 50) { 140 } else { 1 })),
            7 => (range.clone(), tokens[range].iter().rev().copied().collect()),
            8 | 9 => {
                let other = self.statements.choose(rng).unwrap();
                let part = short_range(other.len(), rng);
                let (replaced, part) =
                    if rng.random() { (range, part) } else { (start..tokens.len(), part.start..other.len()) };
                (replaced, other[part].iter().map(String::as_str).collect())
            }
            // The remaining changes often keep the statement valid, so that the code behind the grammar runs.
            10 | 11 => {
                let open = (start..tokens.len()).find(|&at| tokens[at].ends_with('(')).unwrap_or(start);
                let close = (open..tokens.len()).find(|&at| tokens[at].ends_with(')'));
                (open..open, tokens[open..close.map_or(open, |close| close + 1)].to_vec())
            }
            _ => match tokens[start..].iter().position(|token| is_value(token)) {
                Some(at) => {
                    let mut candidates = std::iter::repeat_with(|| match rng.random_range(0..3) {
                        0 => *EDGES.choose(rng).unwrap(),
                        1 => *tokens.choose(rng).unwrap(),
                        _ => self.vocabulary.choose(rng).unwrap().as_str(),
                    });
                    (start + at..start + at + 1, vec![" ", candidates.find(|token| is_value(token)).unwrap()])
                }
                None => (start..tokens.len(), Vec::new()),
            },
        };
        tokens.splice(replaced, new);
    }
}

fn is_value(token: &str) -> bool {
    token.trim_start().starts_with(|c: char| c.is_ascii_digit() || c == '\'')
}

/// Up to six adjacent indexes below `length`.
fn short_range(length: usize, rng: &mut SmallRng) -> std::ops::Range<usize> {
    let start = rng.random_range(0..=length);
    start..length.min(start + rng.random_range(1..=6))
}

fn change_bytes(mut bytes: Vec<u8>, rng: &mut SmallRng) -> String {
    for _ in 0..rng.random_range(1..=3) {
        let range = short_range(bytes.len(), rng);
        match (rng.random_range(0..6), bytes.get_mut(range.start)) {
            (0, Some(byte)) => *byte ^= 1 << rng.random_range(0..8),
            (1, Some(byte)) => *byte = rng.random_range(b' '..=b'~'),
            (2, _) => drop(bytes.drain(range)),
            (3, _) => bytes.truncate(range.start),
            (4, _) => bytes.insert(range.start, rng.random()),
            _ => drop(bytes.splice(range.start..range.start, EDGES.choose(rng).unwrap().bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

fn pieces(sql: &str) -> Vec<String> {
    let mut start = 0;
    let ends = Lexer::new(sql).tokens().into_iter().map(|token| token.end);
    let pieces = ends.map(|end| sql[std::mem::replace(&mut start, end)..end].to_owned());
    pieces.filter(|piece| !piece.is_empty()).collect()
}
