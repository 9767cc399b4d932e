//! Who sees an alert, and who may change it.

use engine::Session;
use mnode::Metadata;
use model::alert::TOPIC_PREFIX;
use model::integration::Integration;
use model::{Code, Error, Result};

use super::definition::Definition;

/// Whether the user has READ on the alert's database, or sees its topic.
pub(super) fn is_visible(metadata: &Metadata, session: &Session, alert: &Definition) -> bool {
    let (privileges, database) =
        (metadata.privileges(&session.user), metadata.catalog().database_by_id(alert.topic.database));
    privileges.sees_topic(&alert.topic) || database.is_some_and(|database| privileges.access(database).read)
}

pub(super) fn visible(metadata: &Metadata, session: &Session, name: &str) -> Result<Definition> {
    let found = metadata.catalog().topic(&format!("{TOPIC_PREFIX}{name}")).ok().and_then(Definition::of);
    found.filter(|alert| is_visible(metadata, session, alert)).ok_or_else(|| {
        Error::text(Code::RuleNotExist, format!("alert does not exist: {name}"))
            .hint("SHOW ALERTS lists them")
    })
}

/// The alert that CREATE OR REPLACE names. To a user who does not see it, the name is taken.
pub(super) fn replaceable(metadata: &Metadata, session: &Session, name: &str) -> Result<Definition> {
    let hint = "choose another name; only its owner or root can replace an alert";
    let found = visible(metadata, session, name).map_err(|_| exists(name).hint(hint))?;
    metadata
        .privileges(&session.user)
        .require_owner(&found.topic.creator)
        .map_err(|error| error.hint(hint))?;
    Ok(found)
}

/// The integration after NOTIFY. READ on the database does not reveal it.
pub(super) fn shown_integration<'a>(
    metadata: &'a Metadata,
    session: &Session,
    alert: &Definition,
) -> Option<&'a Integration> {
    let id = alert.alert.notify.filter(|_| metadata.privileges(&session.user).sees_topic(&alert.topic))?;
    metadata.integration_by_id(id).map(AsRef::as_ref)
}

pub(super) fn exists(name: &str) -> Error {
    Error::text(Code::RuleExists, format!("alert already exists: {name}"))
        .hint("choose another name, or use CREATE OR REPLACE ALERT")
}
