//! The setting `timezone`, and the zone of the host.

use std::path::Path;

use model::{Code, Error, Result, Zone};

const SYSTEM: &str = "system";

/// The zone that the setting stands for. Unset, it is UTC.
pub(super) fn resolve(setting: &str, host: impl FnOnce() -> Option<Zone>) -> Result<Zone> {
    let invalid = |hint| Error::with(Code::InvalidConfig, format!("timezone={setting}")).hint(hint);
    if setting.is_empty() {
        return Ok(Zone::UTC);
    }
    if setting.eq_ignore_ascii_case(SYSTEM) {
        let hint =
            "neither TZ nor /etc/localtime names this host's zone: write its name, such as Europe/Berlin";
        return host().ok_or_else(|| invalid(hint));
    }
    named(setting).ok_or_else(|| invalid("write `system`, UTC, or a name such as Europe/Berlin"))
}

/// The zone of this host. `None` if it has no name.
pub(super) fn of_host() -> Option<Zone> {
    of_host_in(std::env::var("TZ").ok().as_deref(), Path::new("/"))
}

/// The name of a zone that [`resolve`] has returned.
pub(in crate::server) fn name(zone: Zone) -> &'static str {
    match zone {
        Zone::Named(zone) => zone.name(),
        Zone::Fixed(_) => "UTC",
    }
}

fn of_host_in(variable: Option<&str>, root: &Path) -> Option<Zone> {
    let in_database = |path: &str| named(path.rsplit_once("zoneinfo/")?.1.trim_start_matches("posix/"));
    match variable.map(|text| text.trim_start_matches(':')) {
        Some("" | "UTC0") => return Some(Zone::UTC),
        None | Some("/etc/localtime") => {}
        Some(text) => return named(text).or_else(|| in_database(text)),
    }
    let file = root.join("etc/localtime");
    if let Ok(link) = std::fs::read_link(&file) {
        return in_database(link.to_str()?);
    }
    let rules = match std::fs::read(&file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Some(Zone::UTC),
        rules => rules.ok()?,
    };
    // In a container, the host's file is often mounted over the image's, and the image's name is left.
    let name = std::fs::read_to_string(root.join("etc/timezone")).ok()?;
    let is_current = std::fs::read(root.join("usr/share/zoneinfo").join(name.trim())).ok()? == rules;
    named(name.trim()).filter(|_| is_current)
}

/// Offsets are refused, because TDengine's configuration reads their sign the other way round. All names of UTC become
/// one zone, so that nodes agree.
fn named(text: &str) -> Option<Zone> {
    match Zone::parse(text)? {
        Zone::Named(zone)
            if zone.offset_at(0) == 0 && zone.last_transition(i64::from(i32::MAX)).is_none() =>
        {
            Some(Zone::UTC)
        }
        zone @ (Zone::UTC | Zone::Named(_)) => Some(zone),
        Zone::Fixed(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_a_name_or_the_hosts_zone() {
        let tokyo = || Zone::parse("Asia/Tokyo");
        for (setting, expected) in
            [("", "UTC"), ("Etc/UTC", "UTC"), ("System", "Asia/Tokyo"), ("europe/london", "Europe/London")]
        {
            assert_eq!(name(resolve(setting, tokyo).unwrap()), expected, "{setting}");
        }
        for setting in ["+08:00", "UTC-8", "Mars/Olympus", "system"] {
            assert_eq!(resolve(setting, || None).unwrap_err().code(), Code::InvalidConfig, "{setting}");
        }
    }

    #[test]
    fn the_hosts_zone_is_found_or_unknown() {
        let root = tempfile::tempdir().unwrap();
        let host = |variable| of_host_in(variable, root.path()).map(name);
        assert_eq!(host(None), Some("UTC"));
        assert_eq!(host(Some(":Asia/Tokyo")), Some("Asia/Tokyo"));
        assert_eq!(host(Some("/usr/share/zoneinfo/Asia/Tokyo")), Some("Asia/Tokyo"));
        assert_eq!(host(Some("JST-9")), None);

        let (local, database) =
            (root.path().join("etc/localtime"), root.path().join("usr/share/zoneinfo/Asia"));
        std::fs::create_dir_all(&database).unwrap();
        std::fs::create_dir(root.path().join("etc")).unwrap();
        std::fs::write(database.join("Seoul"), "rules").unwrap();
        std::fs::write(root.path().join("etc/timezone"), "Asia/Seoul\n").unwrap();
        std::fs::write(&local, "rules").unwrap();
        assert_eq!(host(None), Some("Asia/Seoul"));
        std::fs::write(&local, "other rules").unwrap();
        assert_eq!(host(None), None);

        std::fs::remove_file(&local).unwrap();
        std::os::unix::fs::symlink("../usr/share/zoneinfo/Asia/Tokyo", &local).unwrap();
        assert_eq!(host(None), Some("Asia/Tokyo"));
    }
}
