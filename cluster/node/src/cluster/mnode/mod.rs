//! Requests to the mnode leader, from any node.

mod client;
#[cfg(test)]
mod frozen_tests;
mod protocol;
mod service;

pub(crate) use client::ClusterMnode;
pub(crate) use service::MnodeService;
