//! Tests that span several layers and need private items.

pub(crate) mod function_codec;

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
}
