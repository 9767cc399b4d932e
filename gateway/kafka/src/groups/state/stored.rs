//! A group to and from the generation that the mnode stores.

use std::collections::BTreeMap;

use bytes::Bytes;
use mnode::{KafkaGeneration, KafkaGenerationMember, KafkaProtocol};
use model::TopicId;
use model::cold::ColdCollect as _;

use super::{Group, Phase};
use crate::groups::member::{Member, Profile};

impl Group {
    /// Continues a stored generation at time 0, so every session starts afresh. An interrupted rebalance starts again.
    pub fn from_stored(stored: &KafkaGeneration) -> Self {
        let joining = Phase::Joining { since_ms: 0, not_before_ms: 0 };
        let mut group = Self {
            phase: if stored.is_stable { Phase::Stable } else { joining },
            generation: stored.number.cast_signed(),
            protocol: stored.protocol.clone(),
            leader: stored.leader.clone(),
            members: stored.members.iter().map(|(id, member)| (id.clone(), loaded(member))).cold_collect(),
            ..Self::default()
        };
        group.advance(0);
        group
    }

    /// Leaves out the members that were in no generation yet. They own nothing, and may not know their ids.
    pub fn to_stored(&self, partitions: BTreeMap<TopicId, u64>) -> KafkaGeneration {
        let members = self.members.iter().filter(|(_, member)| member.generation_ms.is_some());
        KafkaGeneration {
            number: self.generation.cast_unsigned(),
            is_stable: self.phase == Phase::Stable,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: members.map(|(id, member)| (id.clone(), stored(member))).cold_collect(),
            partitions,
        }
    }
}

fn stored(Member { profile, assignment, .. }: &Member) -> KafkaGenerationMember {
    let protocol =
        |(name, bytes): &(String, Bytes)| KafkaProtocol { name: name.clone(), subscription: bytes.to_vec() };
    KafkaGenerationMember {
        user: profile.user.to_string(),
        client_id: profile.client_id.clone(),
        peer: profile.peer,
        instance_id: profile.instance_id.clone(),
        session_timeout_ms: profile.session_timeout_ms,
        rebalance_timeout_ms: profile.rebalance_timeout_ms,
        protocols: profile.protocols.iter().map(protocol).collect(),
        topics: profile.topics.clone(),
        assignment: assignment.to_vec(),
    }
}

fn loaded(member: &KafkaGenerationMember) -> Member {
    let protocol = |it: &KafkaProtocol| (it.name.clone(), Bytes::copy_from_slice(&it.subscription));
    let profile = Profile {
        user: member.user.as_str().into(),
        client_id: member.client_id.clone(),
        peer: member.peer,
        instance_id: member.instance_id.clone(),
        session_timeout_ms: member.session_timeout_ms,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        protocols: member.protocols.iter().map(protocol).collect(),
        topics: member.topics.clone(),
    };
    let assignment = Bytes::copy_from_slice(&member.assignment);
    Member { assignment, generation_ms: Some(0), ..Member::new(profile, 0) }
}
