//! The previous release knows only these functions and states.

use format_testing::frozen::{Types, assert_names};
use model::NEWER_NAMES;

use super::ordered_set::OrderedSet;
use super::standard_function_names;
use super::udf::definitions;
use crate::function::multi_row::top::TopRows;
use crate::function::registered_names;
use crate::function::statistics::group_concat::GroupConcat;
use crate::function::statistics::mode::Mode;
use crate::function::statistics::reduction::Reduction;

#[test]
fn a_function_is_frozen_or_listed_as_newer() {
    let (tdengine, standard) = (NEWER_NAMES.tdengine_functions, NEWER_NAMES.standard_functions);
    let (functions, udfs) = registered_names();
    assert_names("tdengine-functions", functions, &[tdengine]);
    assert_names("tdengine-udfs", udfs, &[tdengine, NEWER_NAMES.plan_functions]);
    assert_names("standard-functions", standard_function_names(), &[standard]);
    let udfs = definitions().map(|definition| definition.name);
    assert_names("standard-udfs", udfs, &[standard, NEWER_NAMES.plan_functions]);
}

/// The other states are Arrow arrays, whose types are frozen with the fragments of plans.
#[test]
fn serialized_aggregate_states_are_frozen() {
    Types::default()
        .postcard::<<TopRows as Reduction>::State>("top_rows")
        .postcard::<<OrderedSet as Reduction>::State>("ordered_set")
        .postcard::<<GroupConcat as Reduction>::State>("group_concat")
        .postcard::<<Mode as Reduction>::State>("mode")
        .postcard::<<crate::function::multi_row::histogram::Histogram as Reduction>::State>("histogram")
        .assert_frozen("aggregate-states");
}
