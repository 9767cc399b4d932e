//! `tenant details`: adds the name and the id of the originator's database.

use async_trait::async_trait;
use model::Result;
use model::rules::Message;

use crate::nodes::common::config::Part;
use crate::nodes::common::{data, storage};
use crate::{Context, Node, Output, Setup};

const LIST_KEY: &str = "detailsList";

struct TenantDetails {
    has_id: bool,
    has_title: bool,
    target: Part,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let config = &mut *setup.config;
    let target = Part::read(config, "fetchTo", "addToMetadata", Part::Metadata)?.unwrap_or(Part::Data);
    let mut node = TenantDetails { has_id: false, has_title: false, target };
    for detail in config.texts(LIST_KEY)?.unwrap_or_default() {
        match detail.as_str() {
            "ID" => node.has_id = true,
            "TITLE" => node.has_title = true,
            _ => config.warn(
                LIST_KEY,
                format_args!("lists {detail}, which is not added: a database has only ID and TITLE"),
            ),
        }
    }
    Ok(Box::new(node))
}

#[async_trait]
impl Node for TenantDetails {
    async fn process(&self, message: Message, _: &Context<'_>) -> Result<Output> {
        let tenant = storage::tenant(&message)?;
        let id = self.has_id.then(|| ("tenant_id".to_owned(), tenant.id().to_string().into()));
        let title = self.has_title.then(|| ("tenant_title".to_owned(), tenant.name.as_str().into()));
        data::add(message, self.target, id.into_iter().chain(title).collect()).map(Output::success)
    }
}
