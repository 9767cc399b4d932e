//! Reads SQL text: statements become syntax trees, and INSERT rows become columns.
//!
//! This crate does not resolve names, plan queries or depend on DataFusion, so client programs can use it.
//!
//! Each module may import only those named after it. A test checks this list.
//!
//! 1. `insert`: writes
//! 2. [`parser`], [`binding`]: statements and their parameters
//! 3. [`literal`], [`lexer`]: values and tokens
//! 4. [`ast`], [`visitor`], [`opaque`]: syntax trees
//! 5. [`collisions`]: rows of a load that overwrite each other

pub mod ast;
pub mod binding;
pub mod collisions;
pub mod insert;
pub mod lexer;
pub mod literal;
pub mod opaque;
pub mod parser;
pub mod visitor;

#[cfg(test)]
mod tests {
    #[test]
    fn no_module_imports_a_higher_layer() {
        assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    }
}
