//! Kafka's error codes, and the mapping from Tidemark's.

use model::{Code, Error, ErrorKind};

/// An error code of the Kafka protocol. Clients decide by it whether to retry, refresh their metadata or give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i16)]
pub(crate) enum ErrorCode {
    UnknownServerError = -1,
    None = 0,
    OffsetOutOfRange = 1,
    CorruptMessage = 2,
    UnknownTopicOrPartition = 3,
    LeaderNotAvailable = 5,
    NotLeaderOrFollower = 6,
    MessageTooLarge = 10,
    OffsetMetadataTooLarge = 12,
    CoordinatorLoadInProgress = 14,
    CoordinatorNotAvailable = 15,
    NotCoordinator = 16,
    InvalidTopic = 17,
    InvalidRequiredAcks = 21,
    IllegalGeneration = 22,
    InconsistentGroupProtocol = 23,
    InvalidGroupId = 24,
    UnknownMemberId = 25,
    InvalidSessionTimeout = 26,
    RebalanceInProgress = 27,
    TopicAuthorizationFailed = 29,
    GroupAuthorizationFailed = 30,
    UnsupportedSaslMechanism = 33,
    IllegalSaslState = 34,
    UnsupportedVersion = 35,
    TopicAlreadyExists = 36,
    InvalidRequest = 42,
    PolicyViolation = 44,
    OutOfOrderSequenceNumber = 45,
    InvalidProducerEpoch = 47,
    TransactionalIdAuthorizationFailed = 53,
    KafkaStorageError = 56,
    SaslAuthenticationFailed = 58,
    NonEmptyGroup = 68,
    GroupIdNotFound = 69,
    FetchSessionIdNotFound = 70,
    TopicDeletionDisabled = 73,
    UnsupportedCompressionType = 76,
    MemberIdRequired = 79,
    GroupMaxSizeReached = 81,
    FencedInstanceId = 82,
    GroupSubscribedToTopic = 86,
    InvalidRecord = 87,
    UnstableOffsetCommit = 88,
}

impl ErrorCode {
    /// The code for one partition of a Fetch, ListOffsets or Produce. Every client retries NOT_LEADER_OR_FOLLOWER, and
    /// keeps its position, so that stands for all passing failures.
    pub fn of(error: &Error) -> Self {
        match error.code() {
            Code::OffsetOutOfRange => Self::OffsetOutOfRange,
            Code::RequestTooLarge => Self::MessageTooLarge,
            // The session has ended. The client logs in again on its next connection.
            Code::AuthFailure | Code::Terminated | Code::VgroupNotExist => Self::NotLeaderOrFollower,
            // Clients retry this one too, so they go on once an operator has acted.
            Code::ColdObjectLost | Code::TieringNotConfigured => Self::KafkaStorageError,
            code if code.may_retry() => Self::NotLeaderOrFollower,
            code => match code.kind() {
                ErrorKind::NotFound => Self::UnknownTopicOrPartition,
                ErrorKind::Denied => Self::TopicAuthorizationFailed,
                ErrorKind::Busy | ErrorKind::Unavailable => Self::NotLeaderOrFollower,
                ErrorKind::Damaged => Self::KafkaStorageError,
                ErrorKind::Invalid | ErrorKind::Exists | ErrorKind::Unsupported => Self::InvalidRequest,
                ErrorKind::Limit => Self::PolicyViolation,
                ErrorKind::State | ErrorKind::Internal => Self::UnknownServerError,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passing_failures_are_retried_and_only_a_bad_offset_resets_a_consumer() {
        for &code in Code::ALL {
            let mapped = ErrorCode::of(&Error::of(code));
            assert!(!code.may_retry() || mapped == ErrorCode::NotLeaderOrFollower, "{code:?}");
            assert_eq!(mapped == ErrorCode::OffsetOutOfRange, code == Code::OffsetOutOfRange, "{code:?}");
        }
    }

    #[test]
    fn no_fault_of_the_cold_store_ends_a_client() {
        let codes = [Code::ColdStoreUnavailable, Code::ColdObjectLost, Code::TieringNotConfigured];
        assert_eq!(
            codes.map(|code| ErrorCode::of(&Error::of(code))),
            [ErrorCode::NotLeaderOrFollower, ErrorCode::KafkaStorageError, ErrorCode::KafkaStorageError]
        );
    }
}
