//! The previous release runs only chains with these names.

use format_testing::frozen::assert_names;
use model::NEWER_NAMES;
use model::rules::OUTBOUND_NODES;

use super::library::definitions;

#[test]
fn a_script_function_is_frozen_or_listed_as_newer() {
    let sources = [
        include_str!("helpers.js"),
        include_str!("java.js"),
        include_str!("methods.js"),
        include_str!("dates.js"),
    ];
    let names = sources.into_iter().flat_map(definitions).map(|(name, _)| name);
    assert_names("script-functions", names, &[NEWER_NAMES.script_functions]);
}

#[test]
fn a_node_type_is_frozen_or_listed_as_newer() {
    let built_in = crate::nodes::TYPES.into_iter().flatten().map(|kind| (kind.class, kind.alias));
    let names = built_in.chain(OUTBOUND_NODES).flat_map(|(class, alias)| [class, alias]);
    assert_names("node-types", names, &[NEWER_NAMES.node_types]);
}
