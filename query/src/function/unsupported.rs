//! Functions of the dialect that are not implemented. They are reported as unsupported rather than unknown.

use super::registry::{Category, Registry};

pub(super) fn register(registry: &mut Registry) {
    registry.unsupported(Category::Scalar, SCALAR);
    registry.unsupported(Category::Aggregate, AGGREGATE);
    registry.unsupported(Category::MultiRow, &["top", "bottom", "sample", "histogram"]);
    registry.unsupported(Category::Sequence, SEQUENCE);
}

const SCALAR: &[&str] = &[
    "to_json",
    "md5",
    "sha",
    "sha1",
    "sha2",
    "aes_encrypt",
    "aes_decrypt",
    "sm4_encrypt",
    "sm4_decrypt",
    "st_geomfromtext",
    "st_astext",
    "st_intersects",
    "st_equals",
    "st_touches",
    "st_covers",
    "st_contains",
    "st_containsproperly",
    "mask_full",
    "mask_partial",
    "mask_none",
    "like_in_set",
    "regexp_in_set",
    "forecast",
    "imputation",
];

const AGGREGATE: &[&str] =
    &["interp", "cols", "twa", "irate", "mode", "apercentile", "leastsquares", "group_concat", "corr"];

const SEQUENCE: &[&str] = &[
    "diff",
    "derivative",
    "csum",
    "mavg",
    "statecount",
    "stateduration",
    "lag",
    "lead",
    "fill_forward",
    "unique",
    "tail",
];
