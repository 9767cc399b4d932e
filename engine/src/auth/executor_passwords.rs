//! The passwords of executors that run in their own process. There are two while the cluster secret changes.

use parking_lot::RwLock;
use ring::hmac;
use tokio::sync::watch;

pub(super) struct ExecutorPasswords {
    key: hmac::Key,
    accepted: RwLock<Vec<Accepted>>,
}

struct Accepted {
    /// The password as an HMAC, which can be verified in constant time.
    tag: hmac::Tag,
    is_second: watch::Sender<bool>,
}

impl ExecutorPasswords {
    pub fn new(key: &[u8]) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, key), accepted: RwLock::default() }
    }

    /// Replaces the passwords.
    pub fn set(&self, first: &str, second: Option<&str>) {
        let mut accepted = self.accepted.write();
        let mut previous = std::mem::take(&mut *accepted);
        for password in [first].into_iter().chain(second.filter(|second| *second != first)) {
            let entry = match previous.iter().position(|known| self.matches(known, password)) {
                Some(index) => previous.swap_remove(index),
                None => Accepted {
                    tag: hmac::sign(&self.key, password.as_bytes()),
                    is_second: watch::Sender::new(false),
                },
            };
            entry.is_second.send_replace(password != first);
            accepted.push(entry);
        }
    }

    /// `None` for a wrong password. The channel says whether the password is the second one, and closes when the password
    /// is no longer accepted.
    pub fn check(&self, password: &str) -> Option<watch::Receiver<bool>> {
        let accepted = self.accepted.read();
        accepted.iter().find(|known| self.matches(known, password)).map(|known| known.is_second.subscribe())
    }

    fn matches(&self, known: &Accepted, password: &str) -> bool {
        hmac::verify(&self.key, password.as_bytes(), known.tag.as_ref()).is_ok()
    }
}
