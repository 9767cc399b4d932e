//! The server's end of a link. It calls the engine's subscription service, and shows the oracle what passes at the
//! instant at which the engine takes or sends it.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use mnode::ROOT;
use model::{Code, Result, TopicId};
use proto::subscription::SubscriptionService as _;
use proto::v1;
use proto::v1::consume_request::Action;
use proto::v1::consume_response::Event;

use crate::oracle::Read;
use crate::planted::{Requests, Responses};
use crate::schema::{Member, Partition};
use crate::server::Server;
use crate::world::World;

pub type Assignments = BoxStream<'static, Result<v1::Assignment>>;

#[derive(Clone)]
pub struct Tap {
    pub world: Arc<World>,
    pub server: Arc<Server>,
    pub member: Member,
}

impl Tap {
    pub async fn subscribe(self, request: v1::SubscribeRequest) -> Result<()> {
        let topics = request.topics.clone();
        if topics.is_empty() {
            self.world.oracle.lock().note_leaving(self.member);
        }
        self.note_request(&request);
        let outcome = self.server.service.subscribe(request.clone()).await;
        self.world.note(format!("{} asks for {topics:?}: {outcome:?}", self.member));
        if outcome.is_ok() {
            // The request may have waited, and the group may have changed meanwhile.
            self.note_request(&request);
            let mut oracle = self.world.oracle.lock();
            oracle.note_heartbeat(self.member, true);
            oracle.starts.note_accepted(self.member, &topics);
        }
        outcome
    }

    fn note_request(&self, request: &v1::SubscribeRequest) {
        let consumers = self.server.mnode().show_consumers(ROOT);
        let forgotten = self.world.oracle.lock().note_request(self.member, request, &consumers);
        if !forgotten.is_empty() {
            self.world
                .note(format!("{} leaves last, so its group may start afresh in {forgotten:?}", self.member));
        }
    }

    pub async fn heartbeat(self, request: v1::HeartbeatRequest) -> Result<v1::HeartbeatResponse> {
        self.world.oracle.lock().note_heartbeat(self.member, request.polled);
        self.server.service.heartbeat(request).await
    }

    pub async fn watch_assignment(self, request: v1::WatchAssignmentRequest) -> Result<Assignments> {
        let assignments = self.server.service.watch_assignment(request).await?;
        Ok(self.tap_assignments(assignments))
    }

    pub async fn consume(self, requests: Requests) -> Result<Responses> {
        let requests = self.clone().tap_requests(requests);
        let responses = self.server.service.consume(requests).await?;
        Ok(self.tap_responses(responses))
    }

    pub async fn commit(self, mut request: v1::CommitRequest) -> Result<v1::CommitResponse> {
        if let Some(planted) = self.world.planted {
            planted.change_commit(&self.server, &mut request).await;
        }
        let offsets = request.offsets.clone();
        let response = self.server.service.commit(request).await;
        for v1::CommitOffset { topic, vgroup, epoch, offset, sequence, .. } in offsets {
            let Some(partition) = self.partition(topic, vgroup) else { continue };
            let member = self.member;
            self.world
                .note(format!("{member} sends commit {sequence} of {partition}, epoch {epoch}: {offset}"));
            self.world.observe(&self.server, partition).await;
        }
        response
    }

    pub async fn release(self, request: v1::ReleaseRequest) -> Result<()> {
        self.world.note(format!("{} ends hand-over {}", self.member, request.hand_over));
        self.server.service.release(request).await
    }

    pub async fn offsets(self, request: v1::OffsetsRequest) -> Result<v1::OffsetsResponse> {
        self.server.service.offsets(request).await
    }

    fn tap_assignments(self, assignments: Assignments) -> Assignments {
        let tap = move |mut assignment: Result<v1::Assignment>| {
            match (&mut assignment, self.world.planted) {
                (Ok(assignment), Some(planted)) => planted.change_assignment(assignment),
                (Err(error), _) if error.code() == Code::ConsumerNotExist => {
                    self.world.note(format!("{} is removed: {error}", self.member));
                    self.world.oracle.lock().note_removal(self.member);
                }
                _ => {}
            }
            for topic in assignment.iter().flat_map(|assignment| &assignment.topics) {
                if let Some(owned) = topic.vgroups.first() {
                    self.world.note_owner(self.member, self.member.partition(&topic.name, owned.vgroup));
                }
            }
            assignment
        };
        assignments.map(tap).boxed()
    }

    fn tap_requests(self, requests: Requests) -> Requests {
        let planted = self.world.planted;
        let requests = requests.then(move |request| self.clone().tap_request(request)).boxed();
        match planted {
            Some(planted) => planted.change_requests(requests),
            None => requests,
        }
    }

    async fn tap_request(self, mut request: v1::ConsumeRequest) -> v1::ConsumeRequest {
        match &request.action {
            Some(Action::Start(v1::ConsumeStart { generation, position: Some(position), .. })) => {
                self.world.oracle.lock().note_reader(self.member, *generation, *position);
            }
            Some(Action::Heartbeat(heartbeat)) => {
                self.world.oracle.lock().note_heartbeat(self.member, heartbeat.polled);
            }
            _ => {}
        }
        if let Some(planted) = self.world.planted
            && let Some(Action::Start(start)) = &mut request.action
        {
            planted.change_start(&self.server, self.member, start).await;
        }
        request
    }

    fn tap_responses(self, responses: Responses) -> Responses {
        let planted = self.world.planted;
        let responses = responses.then(move |response| self.clone().tap_response(response)).boxed();
        match planted {
            Some(planted) => planted.change_responses(responses),
            None => responses,
        }
    }

    async fn tap_response(self, response: Result<v1::ConsumeResponse>) -> Result<v1::ConsumeResponse> {
        let mut response = response?;
        let Some(event) = &mut response.event else { return Ok(response) };
        if let Some(planted) = self.world.planted {
            planted.change_event(event);
        }
        if let Some((topic, vgroup, read)) = read_of(event)
            && let Some(partition) = self.partition(topic, vgroup)
        {
            // A drop that ends in the background must be noted before the new group processes anything.
            if self.world.oracle.lock().is_dropping(partition) {
                self.world.observe(&self.server, partition).await;
            }
            self.world.until_writes_are_noted().await;
            self.world.note(format!("{} is sent {read:?} of {partition}", self.member));
            self.world.oracle.lock().note_read(self.member, partition, &read);
            // A member that stays while its group may start afresh gets no new assignment.
            self.world.note_owner(self.member, partition);
        }
        Ok(response)
    }

    /// `None` if the topic was dropped.
    fn partition(&self, topic: u64, vgroup: u32) -> Option<Partition> {
        let catalog = self.server.catalog();
        Some(self.member.partition(&catalog.topic_by_id(TopicId(topic))?.name, vgroup))
    }
}

/// The topic and the vgroup of an event that moves a reader, and what it has read.
fn read_of(event: &Event) -> Option<(u64, u32, Read)> {
    match event {
        Event::Message(message) => {
            let counts = message.record_rows.iter().map(|count| *count as usize);
            let records = message.record_versions.iter().copied().zip(counts);
            let skipped = message.skipped_from..message.skipped_to;
            let read = Read {
                generation: message.generation,
                begin: Some(message.begin),
                next: message.next,
                records: records.filter(|(_, count)| *count > 0).collect(),
                truncation: message.truncated.then_some(skipped.clone()),
                gap: (!message.truncated && !skipped.is_empty()).then_some(skipped),
                log_first: message.log_first,
            };
            Some((message.topic, message.vgroup, read))
        }
        Event::CaughtUp(at) => {
            let (generation, next, log_first) = (at.generation, at.position, at.log_first);
            let read = Read {
                generation,
                begin: None,
                next,
                records: Vec::new(),
                truncation: None,
                gap: None,
                log_first,
            };
            Some((at.topic, at.vgroup, read))
        }
        Event::Schema(_) | Event::Fault(_) | Event::Heartbeat(_) => None,
    }
}
