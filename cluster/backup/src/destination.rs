//! Parses the DEST argument of the commands.

use std::path::Path;
use std::sync::Arc;

use model::{Code, Error, Result};
use url::Url;

use crate::s3::{self, S3Options};
use crate::store::Store;
use crate::store::bucket::Bucket;
use crate::store::directory::Directory;

/// The store for a path, a `file://` URL or an `s3://` URL.
pub(crate) fn open(destination: &Path, options: &S3Options) -> Result<Arc<dyn Store>> {
    let text = destination.to_string_lossy();
    let invalid = |problem: &str| Error::with(Code::BackupDestination, problem);
    let url = text.split_once(':').map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest));
    match url.as_ref().map(|(scheme, rest)| (scheme.as_str(), rest.strip_prefix("//"))) {
        Some(("s3", rest)) => {
            let rest = rest.unwrap_or_default().trim_end_matches('/');
            let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            let is_name = bucket.starts_with(|c: char| c.is_ascii_alphanumeric());
            if !is_name || !bucket.chars().all(s3::is_name_character) {
                return Err(invalid("missing or malformed bucket name"));
            }
            let prefix =
                object_store::path::Path::parse(prefix).map_err(|cause| invalid(&cause.to_string()))?;
            Ok(Arc::new(Bucket::new(Arc::new(s3::client(bucket, options)?), prefix, format!("s3://{rest}"))))
        }
        Some(("file", Some(_))) => {
            let path = Url::parse(&text).ok().and_then(|url| url.to_file_path().ok());
            Ok(Arc::new(Directory::new(path.ok_or_else(|| invalid("a file URL needs an absolute path"))?)))
        }
        Some((scheme, Some(_))) if !scheme.contains('/') => {
            Err(invalid(&format!("unsupported scheme {scheme}://")))
        }
        _ if text.is_empty() => Err(invalid("the path is empty")),
        _ => Ok(Arc::new(Directory::new(destination.to_owned()))),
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
