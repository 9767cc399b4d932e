//! The trait that every node implements, and how a node is built from its configuration.

use async_trait::async_trait;
use model::Result;
use model::fields::Fields;
use model::rules::Message;

use crate::context::{Context, NodeInfo};
use crate::output::Output;
use crate::script_settings::ScriptSettings;

/// One node of a chain. It serves all queues and partitions of an executor, so calls run concurrently.
#[async_trait]
pub trait Node: Send + Sync {
    /// Processes one message. The same message may come again. Dropping the future cancels it.
    ///
    /// # Errors
    /// The message leaves by `Failure`, with the text in its metadata `error`.
    async fn process(&self, message: Message, cx: &Context<'_>) -> Result<Output>;

    /// Whether the message counts as done before [`Self::process`] starts, so that its pack does not wait for the node.
    fn acknowledges(&self, _message: &Message) -> bool {
        false
    }

    /// Whether it only computes its output from the message. A message may then pass it before earlier ones.
    fn is_pure(&self) -> bool {
        false
    }

    /// Whether it waits for a script, and for nothing else. Later messages do not overtake its message meanwhile.
    fn runs_script(&self) -> bool {
        false
    }

    /// Its relations besides `Failure`, if an import is to warn about connections of other types.
    fn relations(&self) -> Option<&'static [&'static str]> {
        None
    }

    /// What an import says about it, because it does less than in ThingsBoard or needs something set up.
    fn caveat(&self) -> Option<String> {
        None
    }

    /// Whether it can tell the event about an alarm from a reading.
    fn checks_type(&self) -> bool {
        false
    }

    /// Whether it creates or clears alarms. It then gets alarm events only behind a node that [`Self::checks_type`].
    fn changes_alarms(&self) -> bool {
        false
    }

    /// Where [`Self::run`] is called, if at all.
    fn background(&self) -> Option<Background> {
        None
    }

    /// Makes messages without an input, and passes them on with [`Context::emit`]. It is cancelled when the chain
    /// changes or the node moves to another executor.
    async fn run(&self, _cx: &Context<'_>) {}
}

/// Where a node's background work runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Background {
    /// On every executor.
    Everywhere,
    /// On one executor of the cluster.
    Singleton,
}

/// A type of node. `E` is what the executor's own nodes need to be built.
#[derive(Clone, Copy, Debug)]
pub struct NodeType<E = ()> {
    /// ThingsBoard's class name without `org.thingsboard.rule.engine.`.
    pub class: &'static str,
    /// A shorter name that files may use instead.
    pub alias: &'static str,
    /// Reads the configuration in any of its versions. It uses no network, because an import calls it too.
    pub build: fn(&mut Setup<'_>, &E) -> Result<Box<dyn Node>>,
}

/// What a node is built from.
pub struct Setup<'a> {
    /// Its identity.
    pub info: &'a NodeInfo,
    /// Its `configuration`. Members that are left unread become warnings.
    pub config: &'a mut Fields,
    /// Its `configurationVersion`.
    pub version: u32,
    /// The limits of scripts.
    pub scripts: &'a ScriptSettings,
    /// Whether a script is compiled at once, to find its errors. That blocks.
    pub checks_scripts: bool,
}
