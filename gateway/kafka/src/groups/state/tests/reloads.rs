//! A new coordinator continues from the stored generation.

use super::*;

impl World {
    /// The coordinator dies with its unanswered requests, and the next one loads the group.
    fn reload(&mut self) {
        self.group = Group::from_stored(&self.stored.0);
        (self.now_ms, self.stored.1) = (0, 0);
        self.replies.clear();
    }

    fn heartbeat(&mut self, id: &str, generation: i32) -> Result<(), ErrorCode> {
        self.group.heartbeat(sender(id, generation), self.now_ms)
    }
}

#[test]
fn members_continue_with_new_sessions_and_one_that_never_returns_is_removed() {
    let mut world = World::stable(&["a", "b"]);
    world.store();
    world.wait(SESSION_MS - 1);
    let bytes = world.group.bytes();
    world.reload();
    assert_eq!((world.group.bytes(), world.group.protocol()), (bytes, "range"));
    world.wait(SESSION_MS - 1);
    let share = world.sync("a", 1);
    assert_eq!(world.reply(share), Some(Reply::Assigned("a@1".into())));
    assert_eq!(world.ids(), ["a", "b"]);

    world.wait(1);
    world.store();
    world.reload();
    assert_eq!(world.ids(), ["a"]);
    assert_eq!(world.heartbeat("a", 1), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(world.commit("a", 1), Ok(()));
}

#[test]
fn an_interrupted_rebalance_starts_again_with_a_higher_generation() {
    let mut world = World::stable(&["a"]);
    let b = world.join("b");
    world.join("a");
    assert_eq!(world.joined(b).generation, 2);
    world.reload();
    let sync = world.sync("a", 2);
    assert_eq!(world.reply(sync), refused(ErrorCode::RebalanceInProgress));
    world.join("b");
    let a = world.join("a");
    assert_eq!(world.joined(a).generation, 3);
}

#[test]
fn nobody_waits_for_a_member_that_was_in_no_generation() {
    let mut world = World::stable(&["a"]);
    world.join("b");
    world.store();
    world.reload();
    assert_eq!(world.ids(), ["a"]);
}

#[test]
fn a_replaced_static_member_stays_fenced() {
    let mut world = World::stable(&["s1", "s2"]);
    world.store();
    let restart = world.join_as("", "new", profile(Some("s1"), &["range"]));
    world.joined(restart);
    world.reload();
    let old = Sender { instance_id: Some("s1"), ..sender("s1", 1) };
    assert_eq!(world.group.heartbeat(old, 0), Err(ErrorCode::FencedInstanceId));
    assert_eq!((world.heartbeat("new", 1), &*world.group.leader), (Ok(()), "new"));
}

#[test]
fn an_empty_group_keeps_its_generation() {
    let mut world = World::stable(&["a"]);
    world.store();
    world.group.leave(sender("a", -1), world.now_ms).unwrap();
    world.store();
    world.reload();
    assert!(world.group.is_idle() && world.group.phase == Phase::Empty);
    let b = world.join("b");
    world.wait(INITIAL_DELAY_MS);
    assert_eq!(world.joined(b).generation, 2);
}

#[test]
fn waiting_for_the_mnode_ends_no_session() {
    let mut world = World::stable(&["a"]);
    world.group.postpone(2 * SESSION_MS, world.now_ms + 2 * SESSION_MS);
    world.wait(3 * SESSION_MS - 1);
    assert_eq!(world.ids(), ["a"]);
    world.wait(1);
    assert!(world.ids().is_empty());
}

/// Reloads, and checks that no client has lost anything that it was told. Returns how many kept their assignments.
fn reload_with(world: &mut World, clients: &mut [Client], seed: u64) -> usize {
    let (generation, was_stable) = (world.group.generation, world.group.phase == Phase::Stable);
    let shares =
        Vec::from_iter(clients.iter().map(|it| Some(world.group.members.get(&it.id)?.assignment.clone())));
    world.reload();
    let mut kept = 0;
    for (client, share) in clients.iter_mut().zip(shares) {
        let told = client.generation.max(client.waiting.take().map(|(_, generation)| generation));
        assert!(told <= Some(world.group.generation), "seed {seed}");
        client.stalled_until_ms = 0;
        let Some(share) = share else { continue };
        assert!(world.group.members.contains_key(&client.id), "seed {seed}");
        if was_stable && client.generation == Some(generation) {
            assert_eq!(world.heartbeat(&client.id, generation), Ok(()), "seed {seed}");
            assert_eq!(world.commit(&client.id, generation), Ok(()), "seed {seed}");
            world.group.end_commit(&client.id, world.now_ms);
            assert_eq!(world.group.members[&client.id].assignment, share, "seed {seed}");
            kept += 1;
        }
    }
    kept
}

#[test]
fn random_reloads_take_nothing_from_a_member_and_the_group_heals() {
    let mut kept = 0;
    for seed in 0..100 {
        let (mut random, mut world) = (StdRng::seed_from_u64(seed), World::default());
        let client = |n: u8| Client { instance_id: (n < 2).then(|| format!("s{n}")), ..Client::default() };
        let mut clients = Vec::from_iter((0..5).map(client));
        for _ in 0..1_500 {
            let client = &mut clients[random.random_range(0..5_usize)];
            match random.random_range(0..300) {
                0 => client.restart(&mut world),
                1 => client.stalled_until_ms = world.now_ms + random.random_range(0..2 * SESSION_MS),
                2 => world.group.leave(sender(&client.id, -1), world.now_ms).unwrap_or_default(),
                3 => world.group.rebalance(world.now_ms),
                4..8 => kept += reload_with(&mut world, &mut clients, seed),
                // As the timer does.
                8..16 => world.store(),
                16..70 => world.wait(random.random_range(0..500)),
                _ if world.now_ms >= client.stalled_until_ms => client.step(&mut world),
                _ => {}
            }
        }

        for _ in 0..3 * REBALANCE_MS / 500 {
            clients.iter_mut().for_each(|client| client.step(&mut world));
            world.wait(500);
        }
        assert_eq!(reload_with(&mut world, &mut clients, seed), 5, "seed {seed}");
        assert_eq!((world.group.phase, world.ids().len()), (Phase::Stable, 5), "seed {seed}");

        world.wait(SESSION_MS);
        world.store();
        assert!(world.stored.0.members.is_empty() && world.stored.0.number > 0, "seed {seed}");
    }
    assert!(kept > 0);
}
