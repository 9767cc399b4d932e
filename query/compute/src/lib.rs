//! What a query runs for each row: functions, physical operators and the memory budget, and the interface through which
//! they read a vnode.
//!
//! This crate does not resolve names or build plans from statements. The `query` crate does, from these parts.
//!
//! Each module may import only those named after it. A test checks this list.
//!
//! 1. [`operator`]: physical operators and the optimizer rules that insert them
//! 2. [`function`]: functions, casts and type coercion
//! 3. [`source`], [`memory`]: scans and the memory budget
//! 4. [`session`], [`calendar`], [`expr`], [`float_order`], [`error`], [`tree`]: shared types

pub mod calendar;
pub mod error;
pub mod expr;
pub mod float_order;
pub mod function;
pub mod memory;
pub mod operator;
pub mod session;
pub mod source;
pub mod tree;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
