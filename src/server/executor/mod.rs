//! Runs the executor, inside a dnode or in its own process.

mod embedded;
pub(super) mod standalone;

use executor::Settings;

pub(super) use self::embedded::{limits, start};

/// Linux has the first, and most other systems the second.
const HOST_NAME_FILES: [&str; 2] = ["/proc/sys/kernel/hostname", "/etc/hostname"];
const HOST_NAME_CHARS_MAX: usize = 64;

/// `settings` with the service id `HOST-SUFFIX`, unless they have one.
fn with_service_id(settings: &Settings, suffix: &str) -> Settings {
    let mut settings = settings.clone();
    if settings.service_id.is_empty() {
        settings.service_id = format!("{}-{suffix}", host_name());
    }
    settings
}

fn host_name() -> String {
    let is_allowed = |c: &char| c.is_ascii_alphanumeric() || "-._".contains(*c);
    let texts = HOST_NAME_FILES.iter().filter_map(|file| std::fs::read_to_string(file).ok());
    let mut names = texts.map(|text| text.chars().take_while(is_allowed).take(HOST_NAME_CHARS_MAX).collect());
    names.find(|name: &String| !name.is_empty()).unwrap_or_else(|| "localhost".to_owned())
}
