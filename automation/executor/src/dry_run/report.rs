//! What a dry run has found.

use std::collections::BTreeMap;

use model::rules::Alarm;
use model::{Error, Result};
use rules::{FAILURE, Failure, NodeInfo, Output, SUCCESS};

/// Further relations of a node are counted together.
const RELATIONS_MAX: usize = 32;

/// The result of a dry run.
#[derive(Debug, Default)]
pub struct Report {
    /// The messages of the topic.
    pub messages: u64,
    /// The messages that have failed, also behind a checkpoint or a delay.
    pub failed: u64,
    /// The first of them.
    pub first_failure: Option<Failure>,
    /// Every node of the chains.
    pub nodes: Vec<(NodeInfo, NodeCounts)>,
    /// The alarms that would have been created.
    pub alarms_raised: u64,
    /// The first of them, in their last state.
    pub alarms: Vec<Alarm>,
}

/// What one node has done.
#[derive(Debug, Default)]
pub struct NodeCounts {
    /// The messages that have entered it.
    pub messages: u64,
    /// The messages that have left it, by relation.
    pub relations: BTreeMap<String, u64>,
    /// Why it failed for the first time.
    pub first_error: Option<Error>,
}

impl NodeCounts {
    pub(super) fn count(&mut self, result: &Result<Output>) {
        self.messages += 1;
        match result {
            Err(error) | Ok(Output::Failure(_, error)) => {
                self.first_error.get_or_insert_with(|| error.clone());
                self.add(FAILURE, 1);
            }
            Ok(Output::Next(_, relation)) => self.add(relation, 1),
            Ok(Output::Switch(_, relations)) => relations.iter().for_each(|relation| self.add(relation, 1)),
            Ok(Output::Split(messages)) => self.add(SUCCESS, messages.len() as u64),
            Ok(Output::Acknowledge(_)) => self.add(SUCCESS, 1),
            Ok(Output::Done | Output::Enter(..) | Output::Leave(_)) => {}
        }
    }

    pub(super) fn add(&mut self, relation: &str, messages: u64) {
        let is_listed = self.relations.len() < RELATIONS_MAX || self.relations.contains_key(relation);
        *self.relations.entry(if is_listed { relation } else { "(others)" }.to_owned()).or_default() +=
            messages;
    }
}
