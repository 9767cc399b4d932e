//! Checks imports against the lists of layers in `lib.rs` and `store/mod.rs`.

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
}

#[test]
fn no_store_module_imports_a_higher_layer() {
    assert_eq!(layers::module_violations(env!("CARGO_MANIFEST_DIR"), "store").unwrap(), [""; 0]);
}
