//! What retention keeps for readers that have not read it.

mod services;

pub(crate) use services::ServiceHolds;
