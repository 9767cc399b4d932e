//! Who has sent a pack.

/// A source or a Kafka producer, as the rejected log names it.
pub(super) struct Sender {
    /// The source's owner, or the producer's user.
    pub user: String,
    /// The source's name, or the producer's client id.
    pub client: String,
    /// A producer has no dead letters, and templates can read its client id.
    pub is_producer: bool,
}

impl Sender {
    /// The value of `${clientId}`.
    pub fn client_id(&self) -> Option<&str> {
        self.is_producer.then_some(self.client.as_str())
    }
}
