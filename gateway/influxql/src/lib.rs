//! InfluxQL on `/query`, for the dashboards and programs of InfluxDB 1.
//!
//! Statements become syntax trees of the dialect, never SQL text, and run in the user's session. The engine computes what it
//! can. This crate adds what InfluxDB does differently, while each series streams out. It also runs continuous queries, which the mnode
//! stores. It does not serve InfluxDB's write routes. Above `source`, times are nanoseconds since the epoch.
//!
//! Each module imports only those after it:
//!
//! 1. `http`, `import`: the route with its parameters and statuses, and the call of `tidemark import URL`.
//! 2. `statement`: runs the statements of a request in order.
//! 3. `continuous`, `show`, `change`, `into`, `select`: one module for each kind of statement.
//! 4. `source`: all reading through the engine.
//! 5. `eval`: windows, aggregates, fill and transformations, without I/O.
//! 6. `plan`: checks a SELECT and resolves its names, without I/O.
//! 7. `output`: encodes results, and sends them with backpressure.
//! 8. `context`: the session and budgets of a request.
//! 9. `scalar`: values and operators.
//! 10. `syntax`: the parser and its syntax tree.

mod change;
mod context;
mod continuous;
mod eval;
mod http;
mod import;
mod into;
mod output;
mod plan;
mod scalar;
mod select;
mod show;
mod source;
mod statement;
mod syntax;

pub use self::continuous::ContinuousSupervisor;
pub use self::http::routes;
pub use self::import::define;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
