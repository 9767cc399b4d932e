//! Parses the DEST argument of the commands.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use model::{Code, Error, Result};
use s3::{Location, S3Options, SettingsError};

use crate::store::Store;
use crate::store::bucket::Bucket;
use crate::store::directory::Directory;

/// How long a request may make no progress. It is below the time for which a lock lasts without being renewed.
const TIMEOUT: Duration = Duration::from_mins(4);

/// The store for a path, a `file://` URL or an `s3://` URL.
pub(crate) fn open(destination: &Path, options: &S3Options) -> Result<Arc<dyn Store>> {
    let invalid = |problem: &str| Error::with(Code::BackupDestination, problem);
    match Location::parse(destination).map_err(|problem| invalid(&problem))? {
        Location::Bucket { bucket, prefix, url } => {
            let client = s3::client(&bucket, options, TIMEOUT).map_err(|error| match error {
                SettingsError::NoCredentials => invalid("no S3 credentials").hint(
                    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --s3-instance-credentials on AWS",
                ),
                SettingsError::Invalid { problem, hint } => invalid(&problem).hint(hint),
            })?;
            Ok(Arc::new(Bucket::new(Arc::new(client), prefix, url)))
        }
        Location::Directory(path) => Ok(Arc::new(Directory::new(path))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locate(destination: &str) -> Result<String> {
        let keys =
            ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| (name.to_owned(), "test".to_owned()));
        let endpoint = Some("http://127.0.0.1:1".to_owned());
        let options = S3Options { variables: keys.into(), endpoint, instance_credentials: false };
        open(Path::new(destination), &options).map(|store| store.locate("x"))
    }

    #[test]
    fn paths_and_urls_are_told_apart() {
        for (destination, expected) in [
            ("backups", "backups/x"),
            ("./s3://a", "./s3://a/x"),
            ("at 12:00", "at 12:00/x"),
            ("file:///var/a%20b", "/var/a b/x"),
            ("s3://bucket", "s3://bucket/x"),
            ("S3://bucket/a b/c/", "s3://bucket/a b/c/x"),
        ] {
            assert_eq!(locate(destination).unwrap(), expected);
        }
    }

    #[test]
    fn a_mistyped_url_does_not_become_a_directory() {
        for destination in
            ["", "s3://", "s3:/bucket", "s3:///a", "s3://a b", "s3://b/../c", "gs://b", "file://a/b"]
        {
            assert_eq!(locate(destination).unwrap_err().code(), Code::BackupDestination, "{destination}");
        }
    }
}
