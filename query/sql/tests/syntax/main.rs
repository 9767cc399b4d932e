//! The parsers of both SQL modes, through the public interface.
#![cfg(test)]

mod clauses;
mod depth;
mod fuzz;
mod standard;
