//! Compiled regular expressions that find the same matches as PostgreSQL's.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use model::{Code, Error, Result};
use regex_automata::meta::{Config, Regex};
use regex_automata::util::captures::Captures;
use regex_automata::{Anchored, Input, MatchKind};

use super::regex_syntax::translate;

/// Patterns that each thread keeps compiled between batches.
const CACHED_MAX: usize = 4;

/// A pattern, its flags and its compiled form.
type Entry = (String, String, Rc<Pattern>);

thread_local! {
    /// The most recently used pattern is first.
    static CACHE: RefCell<Vec<Entry>> = const { RefCell::new(Vec::new()) };
}

pub(super) struct Pattern {
    /// Finds where a match starts.
    first: Regex,
    /// Finds the longest match from there, if that can be another one.
    longest: Option<Regex>,
}

impl Pattern {
    pub(super) fn cached(pattern: &str, flags: &str) -> Result<Rc<Self>> {
        CACHE.with_borrow_mut(|cache| {
            let entry = match cache.iter().position(|entry| entry.0 == pattern && entry.1 == flags) {
                Some(index) => cache.remove(index),
                None => (pattern.to_owned(), flags.to_owned(), Rc::new(Self::compile(pattern, flags)?)),
            };
            let compiled = Rc::clone(&entry.2);
            cache.truncate(CACHED_MAX - 1);
            cache.insert(0, entry);
            Ok(compiled)
        })
    }

    /// The default configuration limits the memory of a pattern to 10 MiB.
    fn compile(pattern: &str, flags: &str) -> Result<Self> {
        let translated = translate(pattern, flags)?;
        let build = |kind| {
            let built = Regex::builder().configure(Config::new().match_kind(kind)).build(&translated.pattern);
            built.map_err(|error| {
                // The other lines show the translated pattern.
                let message = error.syntax_error().map_or("it is too large".to_owned(), ToString::to_string);
                let reason = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
                Error::with(Code::RegexSyntax, format_args!("{reason}: pattern={pattern:.100}"))
                    .hint("`tidemark manual sql/standard-functions` describes the patterns")
            })
        };
        let longest = translated.needs_longest.then(|| build(MatchKind::All));
        Ok(Self { first: build(MatchKind::LeftmostFirst)?, longest: longest.transpose()? })
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.first.is_match(text)
    }

    pub(super) fn has_groups(&self) -> bool {
        self.first.captures_len() > 1
    }

    /// The matches from the byte `start` on. An empty match may directly follow another match.
    pub(super) fn matches(&self, text: &str, start: usize) -> impl Iterator<Item = Range<usize>> {
        let mut next = Some(start);
        std::iter::from_fn(move || {
            let first = self.first.search(&Input::new(text).range(next?..))?;
            let from_there = Input::new(text).range(first.start()..).anchored(Anchored::Yes);
            let found =
                self.longest.as_ref().and_then(|longest| longest.search(&from_there)).unwrap_or(first);
            next = match found.is_empty() {
                true => (found.end() + 1..=text.len()).find(|at| text.is_char_boundary(*at)),
                false => Some(found.end()),
            };
            Some(found.range())
        })
    }

    /// The groups of one of [`Self::matches`].
    pub(super) fn groups(&self, text: &str, found: Range<usize>) -> Captures {
        let regex = self.longest.as_ref().unwrap_or(&self.first);
        let mut groups = regex.create_captures();
        regex.search_captures(&Input::new(text).range(found).anchored(Anchored::Yes), &mut groups);
        groups
    }
}
