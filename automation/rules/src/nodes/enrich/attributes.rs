//! `originator attributes` and `related device attributes`: add tags and the latest values of columns.

use async_trait::async_trait;
use model::Result;
use model::fields::Fields;
use model::rules::{Message, Scope};

use crate::nodes::common::config::{Part, flag, scope_name, templates};
use crate::nodes::common::data::{self, failed, render_keys};
use crate::nodes::common::relation::Relation;
use crate::nodes::common::storage;
use crate::{Context, Node, Output, Setup, Template};

/// The configuration key of each scope, and the prefix of its keys in the message.
const SCOPES: [(&str, Scope, &str); 3] = [
    ("clientAttributeNames", Scope::Client, "cs_"),
    ("sharedAttributeNames", Scope::Shared, "shared_"),
    ("serverAttributeNames", Scope::Server, "ss_"),
];

struct Attributes {
    /// Without one, it reads the originator itself.
    relation: Option<Relation>,
    /// In the order of [`SCOPES`].
    names: Vec<Vec<Template>>,
    latest: Vec<Template>,
    fails_if_absent: bool,
    has_ts: bool,
    target: Part,
}

pub(super) fn build(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    read(setup.config, None)
}

pub(super) fn build_for_related(setup: &mut Setup<'_>, (): &()) -> Result<Box<dyn Node>> {
    let relation = Relation::read(setup.config, "deviceRelationsQuery")?;
    read(setup.config, Some(relation))
}

fn read(config: &mut Fields, relation: Option<Relation>) -> Result<Box<dyn Node>> {
    Ok(Box::new(Attributes {
        relation,
        names: SCOPES.iter().map(|(key, ..)| templates(config, key)).collect::<Result<_>>()?,
        latest: templates(config, "latestTsKeyNames")?,
        fails_if_absent: flag(config, "tellFailureIfAbsent", true)?,
        has_ts: flag(config, "getLatestValueWithTs", false)?,
        target: super::fetch_to(config)?,
    }))
}

#[async_trait]
impl Node for Attributes {
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output> {
        let related = match &self.relation {
            // Boxed, so that the future of the usual case stays small.
            Some(relation) => Some(Box::pin(relation.follow(cx, &message.originator)).await?),
            None => None,
        };
        let originator = related.as_ref().map_or(&message.originator, |table| &table.originator);
        let columns = render_keys(&self.latest, &message)?;
        let has_names = self.names.iter().any(|names| !names.is_empty());
        let device = async { if has_names { storage::device(cx, originator).await } else { Ok(None) } };
        let (device, points) =
            futures::future::try_join(device, storage::latest(cx, originator, &columns)).await?;

        let (mut values, mut absent) = (Vec::new(), Vec::new());
        for (names, (_, scope, prefix)) in self.names.iter().zip(SCOPES) {
            for key in render_keys(names, &message)? {
                match storage::attribute(device.as_deref(), scope, &key)? {
                    Some(value) => values.push((format!("{prefix}{key}"), value)),
                    None => absent.push(format!("{}.{key}", scope_name(scope))),
                }
            }
        }
        for key in columns {
            match points.iter().find(|point| point.key == key) {
                Some(point) if self.has_ts => values.push((key, storage::timed_value(point)?)),
                Some(point) => values.push((key, storage::stored_value(&point.value)?)),
                None => absent.push(format!("LATEST_TS.{key}")),
            }
        }

        let message = data::add(message, self.target, values)?;
        if absent.is_empty() || !self.fails_if_absent {
            return Ok(Output::success(message));
        }
        let error =
            failed(format_args!("the originator has no value for some keys: keys={}", absent.join(",")));
        Ok(Output::Failure(message, error.hint("store them, or set tellFailureIfAbsent to false")))
    }

    fn caveat(&self) -> Option<String> {
        self.relation.as_ref().map(Relation::caveat)
    }
}
