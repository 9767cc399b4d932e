//! Caches verified passwords, and limits the rate of guesses.
//!
//! A cache hit is fast, so a client knows that a guess was wrong without waiting for the refusal. Delaying refusals is
//! therefore not enough. A login takes a lock *before* it reads the cache, and a miss keeps the lock for a while, even if
//! the client disconnects. The better a client is known, the fewer others can delay it:
//!
//! | The password was last accepted | The login waits for |
//! |---|---|
//! | on this connection | nothing |
//! | from this network | earlier logins of this user from this network |
//! | elsewhere, or never | also this network's other uncached logins, and one login of this user from each other network |

use std::hash::RandomState;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use model::{Code, Error, Result, Version};
use quick_cache::UnitWeighter;
use ring::hmac;

use crate::keyed_lock::{Guard, KeyedLock};

const CACHE_ENTRIES: usize = 16_384;

type Cache<K, V> = quick_cache::sync::Cache<K, V, UnitWeighter, RandomState>;
/// An HMAC of the user, the password and the credential version. Entries for an older version never match.
type Digest = Box<[u8]>;
/// An IPv4 address or an IPv6 /64 prefix. `None` is this process.
type Network = Option<IpAddr>;

#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub user: &'a str,
    pub password: &'a str,
    /// The user's credential version in the catalog cache, if the user exists.
    pub version: Option<Version>,
    pub peer: Option<SocketAddr>,
}

/// Locks are taken in this order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    UserInNetwork(String, Network),
    Network(Network),
    User(String),
}

pub(super) struct Passwords {
    key: hmac::Key,
    guess_interval: Duration,
    queues: KeyedLock<Queue>,
    by_connection: Cache<Option<SocketAddr>, (Digest, Version)>,
    by_network: Cache<(Digest, Network), Version>,
    verified: Cache<Digest, Version>,
    /// Repeating a wrong password is not a new guess, so clients with an outdated password delay nobody.
    refused: Cache<(Digest, Network), Code>,
}

impl Passwords {
    pub fn new(key: &[u8], guess_interval: Duration) -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, key),
            guess_interval,
            queues: KeyedLock::new(),
            by_connection: cache(),
            by_network: cache(),
            verified: cache(),
            refused: cache(),
        }
    }

    /// Returns the credential version that the password belongs to. Calls `verify` unless the result is cached.
    pub async fn check<F>(&self, attempt: Attempt<'_>, verify: impl FnOnce() -> F) -> Result<Version>
    where
        F: Future<Output = Result<Version>>,
    {
        let digest = self.digest(attempt);
        match self.by_connection.get(&attempt.peer) {
            Some((known, version)) if known == digest => return Ok(version),
            // A proxy's connection carries the requests of many clients.
            _ => self.by_connection.remove(&attempt.peer),
        };
        let key = (digest, attempt.peer.map(network));
        let version = self.check_queued(attempt.user, &key, verify).await?;
        self.by_connection.insert(attempt.peer, (key.0, version));
        Ok(version)
    }

    async fn check_queued<F>(
        &self,
        user: &str,
        key: &(Digest, Network),
        verify: impl FnOnce() -> F,
    ) -> Result<Version>
    where
        F: Future<Output = Result<Version>>,
    {
        let (digest, network) = key;
        let local = self.queues.lock(Queue::UserInNetwork(user.into(), *network)).await;
        if let Some(version) = self.by_network.get(key) {
            return Ok(version);
        }
        if let Some(code) = self.refused.get(key) {
            return Err(Error::of(code));
        }
        let mut penalty = Penalty { locks: vec![local], duration: self.guess_interval };
        let _one_hash_per_network = self.queues.lock(Queue::Network(*network)).await;
        penalty.locks.push(self.queues.lock(Queue::User(user.into())).await);
        let version = match self.verified.get(digest) {
            Some(version) => version,
            None => verify().await.inspect_err(|error| {
                if matches!(error.code(), Code::AuthFailure | Code::UserDisabled) {
                    self.refused.insert(key.clone(), error.code());
                }
            })?,
        };
        self.verified.insert(digest.clone(), version);
        self.by_network.insert(key.clone(), version);
        penalty.locks.clear();
        Ok(version)
    }

    fn digest(&self, attempt: Attempt<'_>) -> Digest {
        let mut context = hmac::Context::with_key(&self.key);
        context.update(&attempt.version.map_or(u64::MAX, Version::get).to_le_bytes());
        context.update(&attempt.user.len().to_le_bytes());
        context.update(attempt.user.as_bytes());
        context.update(attempt.password.as_bytes());
        context.sign().as_ref().into()
    }
}

/// Keeps its locks for `duration` after it is dropped.
struct Penalty {
    locks: Vec<Guard<Queue>>,
    duration: Duration,
}

impl Drop for Penalty {
    fn drop(&mut self) {
        let (locks, duration) = (std::mem::take(&mut self.locks), self.duration);
        if !locks.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move {
                tokio::time::sleep(duration).await;
                drop(locks);
            });
        }
    }
}

fn cache<K: Eq + std::hash::Hash, V: Clone>() -> Cache<K, V> {
    Cache::with(CACHE_ENTRIES, CACHE_ENTRIES as u64, UnitWeighter, RandomState::new(), Default::default())
}

fn network(peer: SocketAddr) -> IpAddr {
    match peer.ip().to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;
    use futures::future::join_all;

    use super::*;

    const FOREVER: Duration = Duration::from_hours(24);

    /// Every user has the password `right`.
    struct Fixture {
        passwords: Passwords,
        hashes: Cell<usize>,
    }

    impl Fixture {
        fn new(guess_interval: Duration) -> Self {
            Self { passwords: Passwords::new(b"key", guess_interval), hashes: Cell::new(0) }
        }

        async fn accepts(&self, user: &str, password: &str, host: u8, port: u16) -> bool {
            let peer = Some(([127, 0, 0, host], port).into());
            let verify = || async {
                self.hashes.update(|count| count + 1);
                tokio::task::yield_now().await;
                if password == "right" { Ok(Version(1)) } else { Err(Error::of(Code::AuthFailure)) }
            };
            self.passwords
                .check(Attempt { user, password, version: Some(Version(1)), peer }, verify)
                .await
                .is_ok()
        }
    }

    #[tokio::test]
    async fn identical_logins_share_one_hash() {
        let f = Fixture::new(Duration::ZERO);
        let peers = || (1..=10).cycle().zip(0..1_000);
        let right = join_all(peers().map(|(host, port)| f.accepts("ann", "right", host, port))).await;
        assert_eq!((right, f.hashes.take()), (vec![true; 1_000], 1));
        let wrong = join_all(peers().map(|(_, port)| f.accepts("ann", "old", 1, port))).await;
        assert_eq!((wrong, f.hashes.take()), (vec![false; 1_000], 1));
        assert!(!f.accepts("annr", "ight", 1, 1).await);
    }

    #[tokio::test]
    async fn after_a_wrong_or_abandoned_guess_the_cache_does_not_answer() {
        for abandons in [false, true] {
            let f = Fixture::new(FOREVER);
            assert!(f.accepts("ann", "right", 1, 1).await);
            let guess = f.accepts("ann", "wrong", 1, 1);
            assert!(if abandons { guess.now_or_never().is_none() } else { !guess.await });
            for (host, port) in [(1, 1), (1, 2), (2, 1)] {
                assert_eq!(f.accepts("ann", "right", host, port).now_or_never(), None);
                assert_eq!(f.accepts("ann", "next", host, port).now_or_never(), None);
            }
            assert_eq!(f.hashes.get(), 2);
        }
    }

    #[tokio::test]
    async fn guesses_do_not_delay_known_clients_or_other_users() {
        let f = Fixture::new(FOREVER);
        assert!(f.accepts("ann", "right", 1, 1).await && f.accepts("ann", "right", 2, 1).await);
        assert!(!f.accepts("ann", "wrong", 1, 2).await);
        assert_eq!(f.accepts("ann", "right", 1, 1).now_or_never(), Some(true));
        assert_eq!(f.accepts("ann", "right", 2, 9).now_or_never(), Some(true));
        assert!(f.accepts("bob", "right", 1, 3).await);
    }

    #[tokio::test]
    async fn a_first_login_overtakes_a_flood_from_another_network() {
        let f = Fixture::new(Duration::ZERO);
        let guesses: Vec<_> = (0..25).map(|n| n.to_string()).collect();
        let flood = join_all(guesses.iter().map(|guess| f.accepts("ann", guess, 1, 1)));
        let login = async { (f.accepts("ann", "right", 2, 1).await, f.hashes.get()) };
        assert_eq!(futures::join!(flood, login).1, (true, 2));
    }

    #[test]
    fn peers_are_grouped_by_network_whatever_their_zone() {
        let of = |peer: &str| network(peer.parse().unwrap());
        assert_eq!(of("[fe80::1%2]:1"), of("[fe80::2]:2"));
        assert_ne!(of("[2001:db8:0:1::1]:1"), of("[2001:db8:0:2::1]:1"));
        assert_eq!(of("[::ffff:127.0.0.2]:1"), of("127.0.0.2:2"));
    }
}
