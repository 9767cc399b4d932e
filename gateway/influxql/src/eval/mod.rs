//! Evaluates a SELECT over points. It is synchronous, and knows no engine.

pub(crate) mod window;
