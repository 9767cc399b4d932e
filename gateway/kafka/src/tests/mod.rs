//! Tests of the crate as a whole.

mod fuzz;

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
    assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), "connection").unwrap(), [""; 0]);
}
