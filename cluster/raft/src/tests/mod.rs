//! Tests of the group as its owners see it, and openraft's own suite for what it stands on.

mod clocks;
mod cluster;
mod crash;
mod disk;
mod elections;
mod faults;
mod full_disk;
mod group;
mod histories;
mod ledger;
mod lost_tail;
mod matrix;
mod members;
mod messages;
mod replication;
mod suite;
mod support;
mod upkeep;

#[test]
fn no_module_imports_a_higher_layer() {
    assert_eq!(layers::violations(env!("CARGO_MANIFEST_DIR")).unwrap(), [""; 0]);
}
