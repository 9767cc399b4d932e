//! What a managed consumer delivers, and where it comes from.

/// One vgroup of one topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PartitionId {
    pub(crate) topic: String,
    pub(crate) vgroup: u32,
}

/// The unit of delivery, or a run of such items with one version and originator.
pub(crate) trait Work: Clone + Send + Sync + 'static {
    /// The unit of ordering, if known.
    fn originator(&self) -> Option<&str>;
    /// A WAL version such that reading from it yields this item and all later ones again.
    fn version(&self) -> u64;
    /// Its approximate size.
    fn bytes(&self) -> usize;
    /// The number of items in the run.
    fn count(&self) -> usize;
    /// Takes the first item off a run of several.
    fn split_first(&mut self) -> Option<Self>;
}

/// The items of one message.
pub(crate) struct Items<I> {
    /// In order.
    pub(crate) runs: Vec<I>,
    /// The memory that they keep alive. It includes rows that a filter has rejected.
    pub(crate) bytes: usize,
}
