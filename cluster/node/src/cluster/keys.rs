//! The keys of the cluster secret. There are two while it changes.

use std::sync::Arc;

use model::{Code, Error, Result};
use parking_lot::RwLock;
use ring::hmac;

/// No signed claim has this text, because a claim begins with a number.
const EXECUTOR_LABEL: &[u8] = b"tidemark executor password";
const SECRET_BYTES_MIN: usize = 16;

/// Clones share the keys, so that [`Self::replace`] reaches every connection and listener.
#[derive(Clone)]
pub(super) struct Keys(Arc<RwLock<Pair>>);

#[derive(Clone)]
struct Pair {
    first: hmac::Key,
    /// Accepted, but never used to sign.
    second: Option<hmac::Key>,
}

impl Keys {
    pub fn new(text: &str) -> Result<Self> {
        Ok(Self::of(Pair { first: key(text)?, second: None }))
    }

    pub fn with_second(&self, text: &str) -> Result<Self> {
        Ok(Self::of(Pair { first: self.0.read().first.clone(), second: Some(key(text)?) }))
    }

    fn of(pair: Pair) -> Self {
        Self(Arc::new(RwLock::new(pair)))
    }

    pub fn replace(&self, other: &Self) {
        let pair = other.0.read().clone();
        *self.0.write() = pair;
    }

    pub fn sign(&self, text: &str) -> hmac::Tag {
        hmac::sign(&self.0.read().first, text.as_bytes())
    }

    /// Whether either key has made `signature`. Uses of the second are counted.
    pub fn accepts(&self, text: &str, signature: &[u8]) -> bool {
        let pair = self.0.read();
        let is_by = |key: &hmac::Key| hmac::verify(key, text.as_bytes(), signature).is_ok();
        if is_by(&pair.first) {
            return true;
        }
        let is_by_second = pair.second.as_ref().is_some_and(is_by);
        if is_by_second {
            metrics::counter!("tidemark_second_secret_calls_total", "caller" => "dnode").increment(1);
        }
        is_by_second
    }

    pub fn executor_password(&self) -> String {
        password(&self.0.read().first)
    }

    pub fn second_executor_password(&self) -> Option<String> {
        self.0.read().second.as_ref().map(password)
    }
}

fn key(text: &str) -> Result<hmac::Key> {
    let text = text.trim();
    if text.len() < SECRET_BYTES_MIN {
        let detail = format!("the cluster secret is shorter than {SECRET_BYTES_MIN} bytes");
        return Err(Error::with(Code::InvalidConfig, detail).hint("generate one with openssl rand -hex 32"));
    }
    Ok(hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes()))
}

fn password(key: &hmac::Key) -> String {
    hex::encode(hmac::sign(key, EXECUTOR_LABEL))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0123456789abcdef";
    const NEW: &str = "another secret of this length";

    #[test]
    fn nodes_one_step_apart_in_a_change_accept_each_other() {
        let one = |text| Keys::new(text).unwrap();
        let steps =
            [one(OLD), one(OLD).with_second(NEW).unwrap(), one(NEW).with_second(OLD).unwrap(), one(NEW)];
        let accepted = steps.each_ref().map(|callee| {
            steps.each_ref().map(|caller| u8::from(callee.accepts("claim", caller.sign("claim").as_ref())))
        });
        assert_eq!(accepted, [[1, 1, 0, 0], [1, 1, 1, 1], [1, 1, 1, 1], [0, 0, 1, 1]]);
        assert_eq!(steps[2].executor_password(), steps[3].executor_password());
        assert_eq!(steps[2].second_executor_password(), Some(steps[0].executor_password()));
    }

    #[test]
    fn a_replacement_reaches_every_clone() {
        let (keys, new) = (Keys::new(OLD).unwrap(), Keys::new(NEW).unwrap());
        let (clone, old_signature) = (keys.clone(), keys.sign("claim"));
        keys.replace(&new);
        assert!(new.accepts("claim", clone.sign("claim").as_ref()));
        assert!(!clone.accepts("claim", old_signature.as_ref()));
    }
}
