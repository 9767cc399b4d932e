//! Maps the users and their grants on tables.

use std::collections::BTreeMap;

use model::Result;
use stored_types::pb::mnode as pb;
use stored_types::{FromStored, HasMessage, ToStored, message, oneof};

use crate::state::grant_list::TableGrants;
use crate::state::user_map::Users;
use crate::state::{TableGrantAction, TableGrantChange, User};

impl ToStored<BTreeMap<String, pb::User>> for Users {
    fn to_stored(&self) -> BTreeMap<String, pb::User> {
        self.by_name().to_stored()
    }
}

impl<S> FromStored<BTreeMap<String, S>> for Users
where
    User: FromStored<S>,
{
    fn from_stored(stored: BTreeMap<String, S>) -> Result<Self> {
        BTreeMap::<String, User>::from_stored(stored).map(Self::from)
    }
}

message!(TableGrants = pb::TableGrants { grants } or default);
message!(TableGrantChange = pb::TableGrantChange { database, action });
oneof!(TableGrantAction = pb::TableGrantAction in table_grant_action {
    Grant { grantee, object, condition },
    Revoke { grantee, name },
    ForgetTables { uids },
    Transfer { from, to },
});

impl HasMessage for TableGrantChange {
    type Message = pb::TableGrantChange;
}
