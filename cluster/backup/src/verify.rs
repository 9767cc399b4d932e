//! Reads every file of every backup.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use model::{Code, Error, Result};

use crate::format::BackupId;
use crate::repository::{Progress, Repository, if_intact};

const READERS: usize = 8;

/// The result of [`Repository::verify`].
#[derive(Debug, Default)]
pub struct Verification {
    /// One error for each damaged or missing file.
    pub damage: Vec<Error>,
    /// The backups that can be restored, oldest first.
    pub intact: Vec<BackupId>,
    /// The other backups.
    pub damaged: Vec<BackupId>,
}

impl Verification {
    /// Records damage, and returns any other error.
    fn record<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if error.code() == Code::BackupDamaged => {
                self.damage.push(error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

impl Repository {
    /// Checks all manifests, and reads each object that they name once.
    ///
    /// # Errors
    /// [`Code::BackupNotFound`], [`Code::NewerFormat`] or [`Code::Io`]. Damage is part of the result.
    #[inline(never)]
    pub fn verify<'a>(&'a self, progress: &'a dyn Progress) -> BoxFuture<'a, Result<Verification>> {
        Box::pin(async move {
            let mut result = Verification::default();
            let ids = match result.record(self.ids().await)? {
                Some(ids) => ids,
                None => self.listed_ids().await?,
            };
            let mut objects = BTreeSet::new();
            for &id in &ids {
                if let Some(backup) = result.record(self.load(id).await)? {
                    objects.extend(backup.0.objects.into_iter().flatten());
                }
            }

            progress.start(objects.iter().map(|object| object.len).sum());
            let reads = stream::iter(&objects)
                .map(|object| async move { (object, self.read_object(object).await) })
                .boxed();
            let mut reads = reads.buffered(READERS);
            let mut damaged = BTreeSet::new();
            while let Some((object, content)) = reads.next().await {
                progress.advance(object.len);
                if result.record(content)?.is_none() {
                    damaged.insert(object);
                }
            }

            // The manifests are read again so that only one is in memory at a time.
            for id in ids {
                let is_intact = result.damage.is_empty()
                    || if_intact(self.load(id).await)?.is_some_and(|backup| {
                        !backup.0.objects.iter().flatten().any(|object| damaged.contains(object))
                    });
                if is_intact { &mut result.intact } else { &mut result.damaged }.push(id);
            }
            Ok(result)
        })
    }
}
