//! Changes of alarms and held messages apply once, however often and late they reach the leader.

use std::assert_matches;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use model::rules::{
    AlarmAction, AlarmCall, Call, CallId, EntityType, HeldCall, Message, NodeId, Originator, Queued, Reply,
    Request, Route, Severity, Uuid,
};
use model::{Code, Result, VgroupId};
use parking_lot::Mutex;
use routing::{LeaderHandler, LeaderService, Leaders, NextAttempt, PendingWrite};
use rule_state::StateLeader;
use vnode::{ChangeAttempt, WriteId, WriteRequest};

use super::Fixture;

/// What happens to the first attempt of the next call, which is then sent again.
pub(super) enum Fault {
    /// It is applied, but its answer is lost. The future runs before the resend.
    AnswerLost(BoxFuture<'static, ()>),
    Delayed,
}

#[derive(Default)]
pub(super) struct Network {
    leaders: OnceLock<Arc<dyn Leaders>>,
    pub fault: Mutex<Option<Fault>>,
    delayed: Mutex<Option<(LeaderService, VgroupId, Bytes)>>,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Network")
    }
}

impl Network {
    fn leaders(&self) -> &dyn Leaders {
        &**self.leaders.get().unwrap()
    }

    pub async fn deliver_delayed(&self) -> Result<Bytes, Code> {
        let (service, vgroup, request) = self.delayed.lock().take().unwrap();
        self.leaders().call(service, vgroup, &|| Ok(request.clone())).await.map_err(|error| error.code())
    }
}

impl Leaders for Network {
    fn set_handler(&self, service: LeaderService, handler: Weak<dyn LeaderHandler>) {
        self.leaders().set_handler(service, handler);
    }

    fn call<'a>(
        &'a self,
        service: LeaderService,
        vgroup: VgroupId,
        request: NextAttempt<'a>,
    ) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(async move {
            let first = request()?;
            // The first byte tells a change of MQTT sessions from the reads and watches that run beside it.
            let fault = self
                .fault
                .lock()
                .take_if(|_| service == LeaderService::RuleState || [0, 6].contains(&first[0]));
            let first = || Ok(first.clone());
            match fault {
                Some(Fault::AnswerLost(meanwhile)) => {
                    self.leaders().call(service, vgroup, &first).await?;
                    meanwhile.await;
                }
                Some(Fault::Delayed) => *self.delayed.lock() = Some((service, vgroup, first()?)),
                None => return self.leaders().call(service, vgroup, &first).await,
            }
            self.leaders().call(service, vgroup, request).await
        })
    }

    fn confirm(&self, vgroup: VgroupId) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move { self.leaders().confirm(vgroup).await })
    }

    fn admit(&self, vgroup: VgroupId, attempt: ChangeAttempt) -> BoxFuture<'_, Result<Vec<u64>>> {
        Box::pin(async move { self.leaders().admit(vgroup, attempt).await })
    }

    fn begin_write_in<'a>(
        &'a self,
        vgroup: VgroupId,
        term: u64,
        id: WriteId,
        request: &'a WriteRequest,
    ) -> BoxFuture<'a, Result<PendingWrite>> {
        Box::pin(async move { self.leaders().begin_write_in(vgroup, term, id, request).await })
    }
}

pub(super) async fn start() -> (Arc<Fixture>, Arc<Network>) {
    let network = Arc::new(Network::default());
    let fixture = Fixture::with(|components| {
        let leaders = std::mem::replace(&mut components.leaders, Arc::<Network>::clone(&network));
        network.leaders.set(leaders).unwrap();
    });
    (Arc::new(fixture.await), network)
}

fn device(number: u32) -> Arc<Originator> {
    let (database, name, stable) = ("d".into(), format!("t{number}"), "s".into());
    Arc::new(Originator { entity: EntityType::Device, database, name, stable })
}

fn hold(originator: u32, bytes: usize) -> HeldCall {
    let message = Message {
        id: Uuid(u128::from(originator).to_be_bytes()),
        ts_ns: 1,
        kind: "K".into(),
        originator: device(originator),
        data: "1".repeat(bytes).into(),
        metadata: Default::default(),
        is_stored: false,
    };
    let queued = Box::new(Queued { message, route: Route::default() });
    HeldCall::Hold { due_ms: 1, queue: "Main".into(), queued, pending_max: 100, is_per_originator: false }
}

fn alarm(cause: u64, action: AlarmAction) -> Call {
    Call::Alarm(AlarmCall { originator: device(1), kind: "Hot".into(), cause, is_quiet: true, action })
}

fn raise(cause: u64) -> Call {
    alarm(cause, AlarmAction::Raise { severity: Severity::Major, start_ms: 1, details: "{}".into() })
}

impl Fixture {
    async fn replies(&self, calls: Vec<Call>) -> Vec<Result<Reply>> {
        self.replies_to(calls, &[]).await
    }

    /// Sends the calls with these sequences of one sender.
    async fn replies_to(&self, calls: Vec<Call>, sequences: &[u64]) -> Vec<Result<Reply>> {
        let ids = sequences.iter().map(|&sequence| CallId { sender: 7, sequence }).collect();
        let chain = self.engine.metadata().rules().chains[0].id;
        let requests =
            calls.into_iter().map(|call| Request { chain, mark: 1, executions: 0, call }).collect();
        self.services.rules.rule_calls(&self.engine.executor_session(), requests, ids).await.unwrap()
    }

    /// Sends a call to a handler that remembers nothing, as on the next leader. It answers until it is dropped.
    async fn send_to_new_leader(&self, call: Call, sequence: u64) -> Arc<StateLeader> {
        let leader = StateLeader::register(Arc::clone(&self.services.rules));
        self.replies_to(vec![call], &[sequence]).await.remove(0).unwrap();
        leader
    }

    async fn reply(&self, call: Call) -> Reply {
        self.replies(vec![call]).await.remove(0).unwrap()
    }

    fn held(&self, call: HeldCall) -> Call {
        Call::Held { node: NodeId { chain: self.engine.metadata().rules().chains[0].id, node: 1 }, call }
    }

    async fn held_originators(&self) -> Vec<String> {
        let due = self.held(HeldCall::Due { now_ms: 1, is_per_originator: false });
        let Reply::Held(held) = self.reply(due).await else { panic!() };
        let mut names = Vec::from_iter(held.iter().map(|held| held.queued.message.originator.name.clone()));
        names.sort();
        names
    }
}

#[tokio::test]
async fn resent_holds_are_held_once_and_a_refused_one_stays_refused() {
    let (f, network) = start().await;
    f.reply(f.held(hold(0, 1))).await;
    // The table moves to another vgroup, whose leader loads it.
    let splitter = Arc::clone(&f);
    *network.fault.lock() = Some(Fault::AnswerLost(Box::pin(async move {
        let vgroup = splitter.engine.metadata().catalog().database("_executor").unwrap().info.vgroups[0];
        splitter.sql(&format!("SPLIT VGROUP {vgroup}")).await;
    })));
    let holds =
        [(1, 1), (2, 65_100), (3, 1), (4, 1)].map(|(originator, bytes)| f.held(hold(originator, bytes)));
    let codes = f.replies(holds.into()).await.into_iter().map(|reply| reply.err().map(|error| error.code()));
    assert_eq!(Vec::from_iter(codes), [None, Some(Code::RuleLimit), None, None]);
    assert_eq!(f.held_originators().await, ["t0", "t1", "t3", "t4"]);
}

#[tokio::test]
async fn a_late_state_does_not_replace_a_newer_one() {
    let (f, network) = start().await;
    let save = |state: &str| f.held(HeldCall::SaveState(state.into()));
    *network.fault.lock() = Some(Fault::Delayed);
    f.reply(save("old")).await;
    f.reply(save("new")).await;
    assert_eq!(network.deliver_delayed().await, Err(Code::OutcomeUnknown));
    assert_matches!(f.reply(f.held(HeldCall::LoadState)).await, Reply::Json(state) if state == "new");
}

#[tokio::test]
async fn a_late_attempt_is_refused_after_a_resend_that_has_changed_nothing() {
    let (f, network) = start().await;
    f.sql("SHOW ALARMS").await;
    *network.fault.lock() = Some(Fault::Delayed);
    assert_matches!(f.reply(alarm(1, AlarmAction::Clear { details: None })).await, Reply::Alarm(None));
    // A handler that remembers nothing, as on the next leader.
    let _leader = StateLeader::register(Arc::clone(&f.services.rules));
    assert_eq!(network.deliver_delayed().await, Err(Code::OutcomeUnknown));
}

#[tokio::test]
async fn a_resent_change_of_an_alarm_gets_its_first_answer() {
    let (f, network) = start().await;
    let lose_answer = || *network.fault.lock() = Some(Fault::AnswerLost(Box::pin(async {})));
    lose_answer();
    let Reply::Alarm(Some(raised)) = f.reply(raise(1)).await else { panic!() };
    assert!(raised.is_new);

    lose_answer();
    let cx = f.engine.context(None, model::Zone::UTC);
    let acknowledged = f.engine.execute(&f.root, &cx, &format!("ACK ALARM '{}'", raised.alarm.id)).await;
    assert_matches!(acknowledged, Ok(engine::Outcome::Done), "it was not acknowledged before");

    lose_answer();
    let cleared = f.reply(alarm(2, AlarmAction::Clear { details: None })).await;
    assert_matches!(cleared, Reply::Alarm(Some(state)) if state.alarm.id == raised.alarm.id);
    assert_eq!(f.sql("SELECT `status` FROM _executor.alarms").await, ["CLEARED_ACK"]);
}

#[tokio::test]
async fn a_hold_that_the_executor_resends_is_held_once() {
    let (f, _network) = start().await;
    f.reply(f.held(hold(1, 1))).await;
    // A handler that remembers nothing, as on the next leader.
    let _leader = StateLeader::register(Arc::clone(&f.services.rules));
    f.reply(f.held(hold(1, 1))).await;
    assert_eq!(f.held_originators().await, ["t1"]);

    let due = f.held(HeldCall::Due { now_ms: 1, is_per_originator: false });
    let Reply::Held(held) = f.reply(due).await else { panic!() };
    f.reply(f.held(HeldCall::Release { ids: vec![held[0].id], error: None })).await;
    f.reply(f.held(hold(1, 1))).await;
    assert_eq!(f.held_originators().await, [""; 0]);
}

#[tokio::test]
async fn a_late_call_of_the_executor_does_not_replace_a_newer_state() {
    let (f, _network) = start().await;
    for (state, sequence) in [("old", 1), ("new", 2), ("old", 1)] {
        let save = f.held(HeldCall::SaveState(state.into()));
        f.replies_to(vec![save], &[sequence]).await.remove(0).unwrap();
    }
    assert_matches!(f.reply(f.held(HeldCall::LoadState)).await, Reply::Json(state) if state == "new");
}

#[tokio::test]
async fn alarm_calls_that_the_executor_resends_get_their_first_answers() {
    let (f, _network) = start().await;
    let mut answers = Vec::new();
    for _ in 0..2 {
        let calls = vec![raise(1), alarm(2, AlarmAction::Clear { details: None }), raise(3)];
        answers.push(format!("{:?}", f.replies_to(calls, &[1, 2, 3]).await));
    }
    assert_eq!(answers[0], answers[1]);
    let statuses = f.sql("SELECT `status` FROM _executor.alarms").await;
    assert_eq!(statuses, ["CLEARED_UNACK", "ACTIVE_UNACK"]);
}

#[tokio::test]
async fn a_new_leader_repeats_no_alarm_for_a_resent_batch() {
    let (f, _network) = start().await;
    let clear = |cause| alarm(cause, AlarmAction::Clear { details: None });
    for (calls, sequences) in [(vec![raise(1), raise(2)], [1, 2]), (vec![clear(3), clear(4)], [3, 4])] {
        for _ in 0..2 {
            // A handler that remembers nothing, as on the next leader.
            let _leader = StateLeader::register(Arc::clone(&f.services.rules));
            assert!(f.replies_to(calls.clone(), &sequences).await.iter().all(Result::is_ok));
        }
    }
    assert_eq!(f.sql("SELECT `status` FROM _executor.alarms").await, ["CLEARED_UNACK"]);
}

#[tokio::test]
async fn a_new_leader_does_not_hold_a_released_message_again() {
    let (f, _network) = start().await;
    let _first = f.send_to_new_leader(f.held(hold(1, 1)), 2).await;
    let due = f.held(HeldCall::Due { now_ms: 1, is_per_originator: false });
    let Reply::Held(held) = f.reply(due).await else { panic!() };
    f.reply(f.held(HeldCall::Release { ids: vec![held[0].id], error: None })).await;
    // This hold was overtaken, and takes the released row. Its receipt must not take that of the first.
    let _second = f.send_to_new_leader(f.held(hold(2, 1)), 1).await;
    let _third = f.send_to_new_leader(f.held(hold(1, 1)), 2).await;
    assert_eq!(f.held_originators().await, ["t2"]);
}

#[tokio::test]
async fn a_new_leader_does_not_set_a_state_back() {
    let (f, _network) = start().await;
    let save = |state: &str| f.held(HeldCall::SaveState(state.into()));
    let _first = f.send_to_new_leader(save("old"), 1).await;
    f.reply(save("new")).await;
    let _second = f.send_to_new_leader(save("old"), 1).await;
    assert_matches!(f.reply(f.held(HeldCall::LoadState)).await, Reply::Json(state) if state == "new");
}

#[tokio::test]
async fn a_new_leader_does_not_raise_an_alarm_that_a_user_has_cleared() {
    let (f, _network) = start().await;
    let calls = vec![raise(1), raise(2)];
    let Ok(Reply::Alarm(Some(raised))) = f.replies_to(calls.clone(), &[1, 2]).await.remove(0) else {
        panic!()
    };
    f.sql(&format!("CLEAR ALARM '{}'", raised.alarm.id)).await;
    // The table moves to another vgroup, whose leader loads it and its receipts.
    let vgroup = f.engine.metadata().catalog().database("_executor").unwrap().info.vgroups[0];
    f.sql(&format!("SPLIT VGROUP {vgroup}")).await;
    for reply in f.replies_to(calls, &[1, 2]).await {
        assert_matches!(reply, Ok(Reply::Alarm(Some(state))) if state.alarm.id == raised.alarm.id);
    }
    let statuses = "SELECT `status` FROM _executor.alarms ORDER BY row_key";
    assert_eq!(f.sql(statuses).await, ["CLEARED_UNACK"]);

    f.replies_to(vec![raise(3)], &[3]).await.remove(0).unwrap();
    assert_eq!(f.sql(statuses).await, ["CLEARED_UNACK", "ACTIVE_UNACK"]);
}

#[tokio::test]
async fn a_new_leader_does_not_clear_an_alarm_that_was_raised_since() {
    let (f, _network) = start().await;
    let clear = || alarm(2, AlarmAction::Clear { details: None });
    f.reply(raise(1)).await;
    let _first = f.send_to_new_leader(clear(), 1).await;
    f.reply(raise(3)).await;
    let _second = f.send_to_new_leader(clear(), 1).await;
    let statuses = f.sql("SELECT `status` FROM _executor.alarms ORDER BY row_key").await;
    assert_eq!(statuses, ["CLEARED_UNACK", "ACTIVE_UNACK"]);
}

#[tokio::test]
async fn only_a_change_with_an_id_leaves_a_receipt() {
    let (f, _network) = start().await;
    // A call without an id leaves no receipt.
    f.reply(raise(1)).await;
    let receipts = "SELECT `sequence` FROM _executor.receipts";
    assert!(f.try_sql(&f.root, receipts).await.is_err());

    let clears = [2, 3].map(|cause| alarm(cause, AlarmAction::Clear { details: None }));
    assert!(f.replies_to(clears.into(), &[1, 2]).await.iter().all(Result::is_ok));
    assert_eq!(f.sql(receipts).await, ["1"]);
}
