//! The vnode requests of intents that create vgroups.

use model::{Code, DefinedStable, Error, Origin, Result, VgroupId, definition_batches};

use crate::state::{Metadata, Placement};
use crate::vnode_control::{StableDdl, TopicDdl, VnodeControl};

/// Creates an empty vgroup on the dnodes chosen for it.
pub(in crate::node) async fn create_vgroup(
    vnodes: &dyn VnodeControl,
    metadata: &Metadata,
    vgroup: VgroupId,
) -> Result<()> {
    let placement = placement(metadata, vgroup)?;
    vnodes.create_vnode(&placement.database, vgroup, &placement.replicas).await
}

/// Creates the replacement of a lost vgroup, with the database's super tables and topics.
pub(in crate::node) async fn replace_vgroup(
    vnodes: &dyn VnodeControl,
    metadata: &Metadata,
    vgroup: VgroupId,
) -> Result<()> {
    create_vgroup(vnodes, metadata, vgroup).await?;
    let (catalog, id) = (metadata.catalog(), placement(metadata, vgroup)?.database.id);
    let Some(database) = catalog.database_by_id(id) else { return Ok(()) };
    let created = database.stables.values().map(DefinedStable::created).collect();
    for stables in definition_batches(created, |defined: &DefinedStable| defined.stable.schema.size()) {
        vnodes.apply_stable(vgroup, &StableDdl::Define { stables }, Origin::Client).await?;
    }
    let topics: Vec<_> = catalog.topics_of(id).cloned().collect();
    for topic in topics {
        vnodes.apply_topic(vgroup, &TopicDdl::Create(topic)).await?;
    }
    Ok(())
}

/// Seals the parent and builds its children.
pub(in crate::node) async fn split_vgroup(
    vnodes: &dyn VnodeControl,
    metadata: &Metadata,
    parent: VgroupId,
    children: [VgroupId; 2],
) -> Result<()> {
    let child = placement(metadata, children[0])?;
    vnodes.split_vnode(&child.database, parent, children, &child.replicas).await
}

/// Fails if the intent was cancelled since it was read.
fn placement(metadata: &Metadata, vgroup: VgroupId) -> Result<&Placement> {
    metadata
        .placement(vgroup)
        .ok_or_else(|| Error::with(Code::VgroupNotExist, format_args!("vgroup={vgroup}")))
}
