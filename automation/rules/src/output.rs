//! What a node does with a message, and the relations that it leaves by.

use std::borrow::Cow;

use model::Error;
use model::rules::{Message, Uuid};

/// The usual relation.
pub const SUCCESS: &str = "Success";
/// The relation of a node that has failed.
pub const FAILURE: &str = "Failure";
/// The relations of [`Output::verdict`].
pub(crate) const VERDICTS: &[&str] = &["True", "False"];

/// What a node does with a message.
#[derive(Debug)]
pub enum Output {
    /// It leaves by this relation.
    Next(Message, Cow<'static, str>),
    /// It leaves by all of these relations.
    Switch(Message, Vec<String>),
    /// Each of these leaves by [`SUCCESS`].
    Split(Vec<Message>),
    /// This message leaves by [`FAILURE`], with the text in its metadata `error`.
    Failure(Message, Error),
    /// It has succeeded, and nothing goes on.
    Done,
    /// It has succeeded, and goes on by [`SUCCESS`] outside its pack.
    Acknowledge(Message),
    /// It enters this chain.
    Enter(Message, Uuid),
    /// It leaves the calling `rule chain` node by the relation that is named like this node.
    Leave(Message),
}

impl Output {
    /// The message leaves by [`SUCCESS`].
    #[must_use]
    pub const fn success(message: Message) -> Self {
        Self::Next(message, Cow::Borrowed(SUCCESS))
    }

    /// The message leaves by `True` or `False`.
    #[must_use]
    pub const fn verdict(message: Message, is_true: bool) -> Self {
        Self::Next(message, Cow::Borrowed(if is_true { "True" } else { "False" }))
    }
}
