//! InfluxQL text to syntax trees, as InfluxDB 1 reads it.
//!
//! `parse(text: &str, parameters: &Parameters) -> Result<Vec<ast::Statement>>` reads a request. Its errors start with
//! `error parsing query: `. `Parameters::from_json(&str) -> Result<Parameters>` reads `params`, and `Parameters::default()`
//! has none. `Refusal::error(&self) -> Error` is the error of a refused statement. `Place`, `Expr`, `Literal`, `Regex`,
//! `Cast`, `Arithmetic`, `Comparison`, `Measurement` and `Select` have `Display`, which writes InfluxQL.

pub mod ast;
