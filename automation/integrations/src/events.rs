//! Lets an integration's owner read its events and dead letters.

use engine::{Outcome, Session};
use futures::future::BoxFuture;
use model::Result;
use model::integration::IntegrationId;
use query::ast::Limit;
use system_logs::{EventFilter, EventPage};

use crate::service::Integrations;

impl Integrations {
    /// An integration's events. A super user can also read those of a dropped integration.
    ///
    /// # Errors
    /// If it is missing or another user's, or the filter is invalid.
    #[inline(never)]
    pub fn integration_events<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
        filter: EventFilter,
    ) -> BoxFuture<'a, Result<EventPage>> {
        Box::pin(async move {
            session.check_open()?;
            if let Err(error) = self.own_integration_by_id(session, id) {
                let is_super = self.engine.metadata().privileges(&session.user).is_super();
                if !is_super || self.logs.count_events(id, &EventFilter::default()).await? == 0 {
                    return Err(error);
                }
            }
            self.logs.event_page(id, filter).await
        })
    }

    /// The number of an integration's dead letters.
    ///
    /// # Errors
    /// If it is missing or another user's.
    #[inline(never)]
    pub fn count_dead_letters<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            session.check_open()?;
            self.own_integration_by_id(session, id)?;
            self.logs.count_dead_letters(id).await
        })
    }

    /// The number of those that a retry has yet to send.
    ///
    /// # Errors
    /// If the integration is missing or another user's.
    #[inline(never)]
    pub fn count_retrying_letters<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            session.check_open()?;
            self.own_integration_by_id(session, id)?;
            self.logs.count_retrying_letters(id).await
        })
    }

    /// A page of dead letters as JSON, newest first.
    ///
    /// # Errors
    /// If the integration is missing or another user's.
    #[inline(never)]
    pub fn dead_letter_page<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
        page: Limit,
    ) -> BoxFuture<'a, Result<EventPage>> {
        Box::pin(async move {
            session.check_open()?;
            self.own_integration_by_id(session, id)?;
            self.logs.dead_letter_page(id, page).await
        })
    }

    /// A page of the rows of SHOW DEAD LETTERS.
    ///
    /// # Errors
    /// If the integration is missing or another user's.
    #[inline(never)]
    pub fn dead_letters<'a>(
        &'a self,
        session: &'a Session,
        id: IntegrationId,
        page: Limit,
    ) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            session.check_open()?;
            self.own_integration_by_id(session, id)?;
            self.logs.dead_letters(id, page).await
        })
    }
}
