//! Maps grants on tables to `proto/common.proto`.

use model::grant::{Comparison, Constant, GrantObject, Operand, TableGrant, TagCondition};

use crate::pb::common as pb;
use crate::{enumeration, message, oneof};

message!(TableGrant = pb::TableGrant { grantee, database, object, condition });
oneof!(GrantObject = pb::GrantObject in grant_object {
    AllStables {},
    Stable { uid, name },
    Table { uid, name },
    View { name },
});
oneof!(TagCondition = pb::TagCondition in tag_condition {
    Compare { operand, comparison, value },
    In { operand, values },
    Like { operand, pattern },
    And { terms },
    Or { terms },
});
oneof!(Operand = pb::Operand in operand { TableName {}, Tag(value) });
enumeration!(Comparison = pb::Comparison { Eq, NotEq, Lt, LtEq, Gt, GtEq });
oneof!(Constant = pb::Constant in constant { Bool(value), Int(value), UInt(value), Text(value), CurrentUser {} });
