//! Tells an `s3://` URL from a directory.

use std::path::{Path, PathBuf};

use url::Url;

use crate::settings::is_name_character;

/// Where objects are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A prefix in a bucket.
    Bucket {
        /// The name of the bucket.
        bucket: String,
        /// May be empty.
        prefix: object_store::path::Path,
        /// Both as a URL, without a trailing slash.
        url: String,
    },
    /// A directory of the local file system.
    Directory(PathBuf),
}

impl Location {
    /// Parses a path, a `file://` URL or an `s3://` URL.
    ///
    /// # Errors
    /// The problem. It does not repeat the part of a URL that can hold a password.
    pub fn parse(location: &Path) -> Result<Self, String> {
        let text = location.to_string_lossy();
        let url = text.split_once(':').map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest));
        match url.as_ref().map(|(scheme, rest)| (scheme.as_str(), rest.strip_prefix("//"))) {
            Some(("s3", rest)) => {
                let rest = rest.unwrap_or_default().trim_end_matches('/');
                let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let is_name = bucket.starts_with(|c: char| c.is_ascii_alphanumeric());
                if !is_name || !bucket.chars().all(is_name_character) {
                    return Err("missing or malformed bucket name".to_owned());
                }
                let prefix = object_store::path::Path::parse(prefix).map_err(|cause| cause.to_string())?;
                Ok(Self::Bucket { bucket: bucket.to_owned(), prefix, url: format!("s3://{rest}") })
            }
            Some(("file", Some(_))) => {
                let path = Url::parse(&text).ok().and_then(|url| url.to_file_path().ok());
                path.map(Self::Directory).ok_or_else(|| "a file URL needs an absolute path".to_owned())
            }
            Some((scheme, Some(_))) if !scheme.contains('/') => {
                Err(format!("unsupported scheme {scheme}://"))
            }
            _ if text.is_empty() => Err("the path is empty".to_owned()),
            _ => Ok(Self::Directory(location.to_owned())),
        }
    }
}
