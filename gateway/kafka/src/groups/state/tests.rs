mod reloads;

use std::assert_matches;

use mnode::KafkaGeneration;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

const SESSION_MS: u64 = 6_000;
const REBALANCE_MS: u64 = 10_000;
const ROOM: usize = usize::MAX;

/// A group with its time, and the replies that no client has taken yet.
#[derive(Default)]
struct World {
    group: Group,
    now_ms: u64,
    tickets: Ticket,
    replies: BTreeMap<Ticket, Reply>,
    /// What the mnode has, and the revision that it was made from.
    stored: (KafkaGeneration, u64),
}

fn profile(instance_id: Option<&str>, protocols: &[&str]) -> Profile {
    Profile {
        user: "u".into(),
        client_id: String::new(),
        peer: ([127, 0, 0, 1], 1).into(),
        instance_id: instance_id.map(str::to_owned),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        protocols: protocols.iter().map(|&name| (name.to_owned(), Bytes::new())).collect(),
        topics: BTreeSet::new(),
    }
}

fn sender(member_id: &str, generation: i32) -> Sender<'_> {
    Sender { user: "u", member_id, instance_id: None, generation }
}

fn refused(code: ErrorCode) -> Option<Reply> {
    Some(Reply::Refused(code))
}

impl World {
    /// Generation 1, led by the first. Each member is static if its id starts with `s`.
    fn stable(ids: &[&str]) -> Self {
        let mut world = Self::default();
        for &id in ids {
            world.join_as("", id, profile(id.starts_with('s').then_some(id), &["range"]));
        }
        world.wait(INITIAL_DELAY_MS);
        world.sync(ids[0], 1);
        assert_eq!((world.group.phase, world.group.generation), (Phase::Stable, 1));
        world
    }

    fn join_as(&mut self, member_id: &str, new_id: &str, profile: Profile) -> Ticket {
        self.tickets += 1;
        let join = Join { member_id: member_id.into(), new_id: new_id.into(), confirms_id: false, profile };
        self.group.join(self.tickets, join, ROOM, self.now_ms);
        self.tickets
    }

    fn join(&mut self, id: &str) -> Ticket {
        let known = if self.group.members.contains_key(id) { id } else { "" };
        self.join_as(known, id, profile(None, &["range"]))
    }

    /// A leader assigns each member its id and the generation.
    fn sync(&mut self, id: &str, generation: i32) -> Ticket {
        let shares =
            Vec::from_iter(self.group.members.keys().map(|id| (id.clone(), format!("{id}@{generation}"))));
        let shares = Vec::from_iter(shares.iter().map(|(id, share)| (id.as_str(), share.as_bytes())));
        self.tickets += 1;
        self.group.sync(self.tickets, sender(id, generation), &shares, ROOM, self.now_ms);
        self.tickets
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.group.tick(self.now_ms);
    }

    /// The server stands still for `ms`. Its timer then runs before it reads any request.
    fn stall(&mut self, ms: u64) {
        self.group.visited_ms = self.now_ms;
        self.group.discount_stall(self.now_ms + ms);
        self.wait(ms);
    }

    /// As [`Self::wait`], while `ids` send heartbeats.
    fn wait_with(&mut self, ms: u64, ids: &[&str]) {
        for _ in 0..ms / 1_000 {
            for id in ids {
                let _ = self.group.heartbeat(sender(id, self.group.generation), self.now_ms);
            }
            self.wait(1_000);
        }
    }

    fn reply(&mut self, ticket: Ticket) -> Option<Reply> {
        for (ticket, reply) in self.group.take_replies() {
            assert!(self.replies.insert(ticket, reply).is_none(), "two replies to ticket {ticket}");
        }
        let reply = self.replies.remove(&ticket);
        if matches!(reply, Some(Reply::Joined(_) | Reply::Assigned(_))) {
            self.store();
        }
        reply
    }

    fn store(&mut self) {
        if self.stored.1 < self.group.revision() {
            self.stored = (self.group.to_stored(BTreeMap::new()), self.group.revision());
        }
    }

    fn joined(&mut self, ticket: Ticket) -> Joined {
        match self.reply(ticket) {
            Some(Reply::Joined(joined)) => joined,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, id: &str, generation: i32) -> Result<(), ErrorCode> {
        self.group.begin_commit(sender(id, generation), self.now_ms)
    }

    fn ids(&self) -> Vec<&str> {
        self.group.members.keys().map(String::as_str).collect()
    }
}

#[test]
fn members_that_start_together_share_a_generation_and_vote_for_an_assignor() {
    let mut world = World::default();
    let a = world.join_as("", "a", profile(None, &["only-a", "range", "roundrobin"]));
    world.wait(INITIAL_DELAY_MS - 1);
    let b = world.join_as("", "b", profile(None, &["range", "roundrobin"]));
    world.join_as("", "c", profile(None, &["roundrobin", "range"]));
    let other = world.join_as("", "d", profile(None, &["only-a"]));
    assert_eq!(world.reply(other), refused(ErrorCode::InconsistentGroupProtocol));
    world.wait(INITIAL_DELAY_MS - 1);
    assert_eq!(world.reply(a), None);
    world.wait(1);
    let (a, b) = (world.joined(a), world.joined(b));
    assert_eq!((a.generation, &*a.protocol, &*a.leader, a.members.len()), (1, "range", "a", 3));
    assert_eq!((b.generation, &*b.leader, b.members.len()), (1, "a", 0));

    let follower = world.sync("b", 1);
    assert_eq!(world.reply(follower), None);
    assert_eq!(world.commit("b", 1), Err(ErrorCode::RebalanceInProgress));
    world.sync("a", 1);
    assert_eq!(world.reply(follower), Some(Reply::Assigned("b@1".into())));
}

#[test]
fn an_offered_id_is_no_member_until_it_is_confirmed() {
    let mut world = World::stable(&["a"]);
    for id in ["b", "c"] {
        let (member_id, profile) = (String::new(), profile(None, &["range"]));
        world.group.join(
            99,
            Join { member_id, new_id: id.into(), confirms_id: true, profile },
            ROOM,
            world.now_ms,
        );
        assert_eq!(world.reply(99), refused(ErrorCode::MemberIdRequired));
    }
    assert_eq!(world.group.phase, Phase::Stable);
    world.join_as("b", "unused", profile(None, &["range"]));
    world.wait_with(SESSION_MS, &["a"]);
    let late = world.join_as("c", "unused", profile(None, &["range"]));
    assert_eq!(world.reply(late), refused(ErrorCode::UnknownMemberId));
    assert_eq!(world.ids(), ["a", "b"]);
}

#[test]
fn a_generation_waits_for_accepted_commits_and_then_refuses_the_old_one() {
    let mut world = World::stable(&["a", "b"]);
    let c = world.join("c");
    assert_eq!(world.commit("a", 1), Ok(()), "members commit before they join again");
    world.join("b");
    world.join("a");
    assert_eq!(world.commit("b", 1), Err(ErrorCode::RebalanceInProgress));
    world.wait(2 * REBALANCE_MS);
    assert_eq!(world.reply(c), None);
    world.group.end_commit("a", world.now_ms);
    assert_eq!(world.joined(c).generation, 2);
    world.sync("a", 2);
    assert_eq!(world.commit("b", 1), Err(ErrorCode::IllegalGeneration));
    let other_user = Sender { user: "v", ..sender("b", 2) };
    assert_eq!(world.group.begin_commit(other_user, world.now_ms), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn an_outsider_commits_only_while_there_are_no_members() {
    let mut world = World::default();
    assert_eq!(world.commit("", -1), Ok(()));
    let a = world.join("a");
    assert_eq!(world.commit("", -1), Err(ErrorCode::UnknownMemberId));
    world.wait(INITIAL_DELAY_MS);
    assert_eq!(world.reply(a), None);
    world.group.end_commit("", world.now_ms);
    assert_eq!(world.joined(a).generation, 1);
}

#[test]
fn members_that_are_silent_or_never_join_or_never_assign_are_removed() {
    let mut world = World::stable(&["a", "b", "c", "d"]);
    world.wait_with(SESSION_MS, &["a", "b", "c"]);
    assert_eq!(world.ids(), ["a", "b", "c"]);
    assert_eq!(world.commit("d", 1), Err(ErrorCode::UnknownMemberId));
    assert_eq!(world.group.heartbeat(sender("a", 1), world.now_ms), Err(ErrorCode::RebalanceInProgress));

    let b = world.join("b");
    world.join("c");
    world.wait_with(REBALANCE_MS, &["a"]);
    assert_eq!(world.joined(b).leader, "b");

    let c = world.sync("c", 2);
    world.wait_with(REBALANCE_MS, &["b"]);
    assert_eq!(world.reply(c), refused(ErrorCode::RebalanceInProgress));
    world.wait(1);
    assert_eq!(world.ids(), ["c"]);
}

#[test]
fn a_stall_of_the_server_ends_no_session_and_no_rebalance() {
    let mut world = World::stable(&["a", "b"]);
    world.stall(10 * SESSION_MS);
    assert_eq!(world.ids(), ["a", "b"]);
    let a = world.join("a");
    world.stall(10 * REBALANCE_MS);
    world.join("b");
    assert_eq!(world.joined(a).members.len(), 2);

    (0..SESSION_MS / STALL_COUNTED_MS).for_each(|_| world.stall(SESSION_MS));
    assert!(world.ids().is_empty(), "silent members are removed although the stalls go on");
}

#[test]
fn only_the_leader_or_a_changed_subscription_rebalances_a_stable_group() {
    let mut world = World::stable(&["a", "b"]);
    let same = world.join("b");
    assert_eq!((world.joined(same).generation, world.group.phase), (1, Phase::Stable));
    // As a cooperative member does after it has given up partitions.
    let protocols = vec![("range".to_owned(), Bytes::from("owns less"))];
    world.join_as("b", "", Profile { protocols, ..profile(None, &[]) });
    let leader = world.join("a");
    assert_eq!(world.joined(leader).members[1].2, "owns less");
    world.sync("a", 2);
    world.join("a");
    assert_matches!(world.group.phase, Phase::Joining { .. });
}

#[test]
fn a_restarted_static_member_keeps_its_share_and_fences_its_predecessor() {
    let mut world = World::stable(&["s1", "s2"]);
    let restart = world.join_as("", "new", profile(Some("s1"), &["range"]));
    let joined = world.joined(restart);
    assert_eq!((joined.generation, &*joined.leader, joined.members.len()), (1, "s1", 0));
    let share = world.sync("new", 1);
    assert_eq!(world.reply(share), Some(Reply::Assigned("s1@1".into())));
    let old = Sender { instance_id: Some("s1"), ..sender("s1", 1) };
    assert_eq!(world.group.begin_commit(old, world.now_ms), Err(ErrorCode::FencedInstanceId));

    let leader = world.join_as("new", "", profile(Some("s1"), &["range"]));
    world.wait_with(REBALANCE_MS, &["s2"]);
    assert_eq!(world.joined(leader).members.len(), 2, "it outlasts a rebalance that it misses");
    world.group.leave(Sender { instance_id: Some("s2"), ..sender("", -1) }, world.now_ms).unwrap();
    assert_eq!(world.ids(), ["new"]);
}

#[test]
fn members_and_bytes_are_bounded() {
    let mut world = World::default();
    let protocols = vec![("range".to_owned(), Bytes::from(vec![0; BYTES_MAX]))];
    let large = world.join_as("", "a", Profile { protocols, ..profile(None, &[]) });
    assert_eq!(world.reply(large), refused(ErrorCode::GroupMaxSizeReached));

    let mut world = World::stable(&["a"]);
    world.join("a");
    world.group.sync(99, sender("a", 2), &[("a", "four".as_bytes())], 3, world.now_ms);
    assert_eq!(world.reply(99), refused(ErrorCode::GroupMaxSizeReached));
    world.group.offered.extend((1..MEMBERS_MAX).map(|id| (id.to_string(), u64::MAX)));
    let extra = world.join("b");
    assert_eq!(world.reply(extra), refused(ErrorCode::GroupMaxSizeReached));
}

/// A client that follows the protocol.
#[derive(Default)]
struct Client {
    instance_id: Option<String>,
    id: String,
    /// Its generation, once it has an assignment.
    generation: Option<i32>,
    waiting: Option<(Ticket, i32)>,
    stalled_until_ms: u64,
}

impl Client {
    fn step(&mut self, world: &mut World) {
        let Some((ticket, generation)) = self.waiting else {
            let beat = self.generation.map(|of| world.group.heartbeat(sender(&self.id, of), world.now_ms));
            if beat != Some(Ok(())) {
                let profile = profile(self.instance_id.as_deref(), &["range"]);
                let new_id = format!("m{}", world.tickets);
                self.waiting = Some((world.join_as(&self.id, &new_id, profile), -1));
            }
            return;
        };
        let Some(reply) = world.reply(ticket) else { return };
        (self.waiting, self.generation) = (None, None);
        match reply {
            Reply::Joined(joined) => {
                self.id = joined.member_id;
                self.waiting = Some((world.sync(&self.id, joined.generation), joined.generation));
            }
            Reply::Assigned(share) => {
                assert!(share.ends_with(format!("@{generation}").as_bytes()), "{share:?} in {generation}");
                self.generation = Some(generation);
            }
            Reply::Refused(ErrorCode::RebalanceInProgress) => {}
            Reply::Refused(_) => self.id.clear(),
        }
    }

    fn restart(&mut self, world: &mut World) {
        if let Some((ticket, _)) = self.waiting {
            world.group.abandon(ticket, world.now_ms);
        }
        *self = Self { instance_id: self.instance_id.take(), ..Self::default() };
    }
}

#[test]
fn random_faults_never_let_a_commit_cross_a_generation_and_the_group_heals() {
    for seed in 0..100 {
        let (mut random, mut world) = (StdRng::seed_from_u64(seed), World::default());
        let client = |n: u8| Client { instance_id: (n < 2).then(|| format!("s{n}")), ..Client::default() };
        let mut clients = Vec::from_iter((0..5).map(client));
        let (mut commits, mut accepted) = (Vec::<(String, i32)>::new(), 0);
        for _ in 0..1_500 {
            let client = &mut clients[random.random_range(0..5_usize)];
            match random.random_range(0..300) {
                0 => client.restart(&mut world),
                1 => client.stalled_until_ms = world.now_ms + random.random_range(0..2 * SESSION_MS),
                2 => world.group.leave(sender(&client.id, -1), world.now_ms).unwrap_or_default(),
                3 => world.group.rebalance(world.now_ms),
                4..30 => {
                    if let Some(generation) =
                        client.generation.filter(|of| world.commit(&client.id, *of).is_ok())
                    {
                        commits.push((client.id.clone(), generation));
                        accepted += 1;
                    }
                }
                30..70 => {
                    if let Some((id, _)) = commits.pop() {
                        world.group.end_commit(&id, world.now_ms);
                    }
                }
                70..120 => world.wait(random.random_range(0..500)),
                _ if world.now_ms >= client.stalled_until_ms => client.step(&mut world),
                _ => {}
            }
            assert!(commits.iter().all(|(_, of)| *of == world.group.generation), "seed {seed}");
            let instances =
                Vec::from_iter(world.group.members.values().flat_map(|it| &it.profile.instance_id));
            assert_eq!(BTreeSet::from_iter(&instances).len(), instances.len(), "seed {seed}");
        }
        assert!(accepted > 0, "seed {seed}");

        commits.into_iter().for_each(|(id, _)| world.group.end_commit(&id, world.now_ms));
        for _ in 0..3 * REBALANCE_MS / 500 {
            clients.iter_mut().for_each(|client| client.step(&mut world));
            world.wait(500);
        }
        assert_eq!((world.group.phase, world.ids().len()), (Phase::Stable, 5), "seed {seed}");
        assert!(
            clients.iter().all(|client| client.generation == Some(world.group.generation)),
            "seed {seed}"
        );

        world.wait(SESSION_MS);
        assert!(world.group.is_idle() && world.group.bytes() == 0, "seed {seed}");
    }
}
