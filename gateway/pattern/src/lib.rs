//! Regular expressions in the RE2 syntax of Go's `regexp/syntax`. Prometheus matches them against a whole value
//! ([`Pattern::compile`]), and InfluxQL against any part of it ([`Expression`]).
//!
//! The `regex` crate's parser reads braces, classes and several escapes differently, so only its automata are used.

// Cargo would report it as unused.
use workspace_hack as _;

mod class;
mod dialect;
mod expression;
mod parser;
mod scanner;

use model::{Code, Error, Result};
use parking_lot::Mutex;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{Compiler, Config, WhichCaptures};
use regex_automata::{Anchored, Input, MatchKind};
use regex_syntax::hir::Hir;

pub use self::expression::Expression;

/// Bounds on the memory for the states of a lazy DFA. A full cache is cleared.
const CACHE_BYTES_MIN: usize = 64 << 10;
const CACHE_BYTES_MAX: usize = 4 << 20;
/// The clock is read after this many bytes of a value. One byte can take as long as a pass over the whole automaton.
const STEP_BYTES: usize = 16;

/// Takes bytes from the request's memory budget, before they are allocated.
pub type Charge<'a> = &'a mut dyn FnMut(usize) -> Result<()>;

/// How much of a value must match.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Whole,
    Part,
}

/// A compiled regular expression.
pub struct Pattern {
    dfa: DFA,
    cache: Mutex<Cache>,
    extent: Extent,
}

impl Pattern {
    /// A pattern for whole values, in which `.` also matches a line feed. Time and memory are proportional to what is charged.
    pub fn compile(text: &str, charge: Charge<'_>) -> Result<Self> {
        let tree = parser::parse(text, Extent::Whole, charge)?;
        Self::build(&tree, Extent::Whole, charge)
    }

    fn build(tree: &Hir, extent: Extent, charge: Charge<'_>) -> Result<Self> {
        let nfa = Compiler::new()
            .configure(Config::new().which_captures(WhichCaptures::None))
            .build_from_hir(tree)
            .map_err(Error::internal)?;
        let config = DFA::config().match_kind(MatchKind::All);
        let cache_bytes = config.get_minimum_cache_capacity(&nfa).map_err(Error::internal)?
            + nfa.memory_usage().saturating_mul(16).clamp(CACHE_BYTES_MIN, CACHE_BYTES_MAX);
        charge(cache_bytes)?;
        let dfa = DFA::builder()
            .configure(config.cache_capacity(cache_bytes))
            .build_from_nfa(nfa)
            .map_err(Error::internal)?;
        Ok(Self { cache: Mutex::new(dfa.create_cache()), dfa, extent })
    }

    /// Whether `value` matches. Fails once `is_late` returns true.
    pub fn matches(&self, value: &str, is_late: &dyn Fn() -> bool) -> Result<bool> {
        let cache = &mut *self.cache.lock();
        let input = Input::new(value).anchored(Anchored::Yes);
        let mut state = self.dfa.start_state_forward(cache, &input).map_err(Error::internal)?;
        for step in value.as_bytes().chunks(STEP_BYTES) {
            if is_late() {
                return Err(Error::with(Code::RequestTooLarge, "the regular expressions take too long")
                    .hint("simplify them, or select fewer series with equality matchers"));
            }
            for &byte in step {
                state = self.dfa.next_state(cache, state, byte).map_err(Error::internal)?;
                if state.is_match() && self.extent == Extent::Part {
                    return Ok(true);
                }
            }
            if state.is_dead() {
                return Ok(false);
            }
        }
        Ok(self.dfa.next_eoi_state(cache, state).map_err(Error::internal)?.is_match())
    }
}

#[cfg(test)]
mod tests;
