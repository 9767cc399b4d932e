//! How much memory this process may use.

use std::path::{Component, Path, PathBuf};

/// The machine's memory in bytes, or the lowest limit of the process's cgroup and its ancestors if that is less. `None` where
/// neither can be read, as on macOS.
pub fn memory_bytes() -> Option<usize> {
    memory_bytes_from(|path| Some(String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned()))
}

fn memory_bytes_from(read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let text = |path: &str| read(Path::new(path)).unwrap_or_default();
    let (cgroups, mounts) = (text("/proc/self/cgroup"), text("/proc/self/mountinfo"));
    let files = mounts.lines().filter_map(|mount| limit_files(mount, &cgroups)).flatten();
    // No limit is `max` in version 2 and a huge number in version 1.
    let limits = files.filter_map(|file| read(&file)?.trim().parse().ok());
    limits.chain(total(&text("/proc/meminfo"))).min()
}

/// If this line of `mountinfo` is a memory cgroup hierarchy, the files in it that limit this process.
fn limit_files(mount: &str, cgroups: &str) -> Option<Vec<PathBuf>> {
    let has = |list: &str, item: &str| list.split(',').any(|listed| listed == item);
    let (mount, file_system) = mount.split_once(" - ")?;
    let (controller, names): (_, &[_]) = match file_system.split(' ').collect::<Vec<_>>()[..] {
        // Above `memory.high` the kernel throttles the process.
        ["cgroup2", ..] => ("", &["memory.max", "memory.high"]),
        ["cgroup", _, options] if has(options, "memory") => ("memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let own = cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        has(controllers, controller).then_some(Path::new(path))
    })?;
    let mut paths = mount.split(' ').skip(3).map(|path| path.replace(r"\040", " ").replace(r"\134", r"\"));
    let (root, mount_point) = (paths.next()?, PathBuf::from(paths.next()?));
    // A container mounts only its own subtree.
    let own = own
        .strip_prefix(root)
        .ok()
        .filter(|own| own.components().all(|part| part != Component::ParentDir))?;
    let dirs = own.ancestors().map(|cgroup| mount_point.join(cgroup));
    Some(dirs.flat_map(|dir| names.iter().map(move |name| dir.join(name))).collect())
}

/// `MemTotal` of `/proc/meminfo`, which counts in KiB.
fn total(meminfo: &str) -> Option<usize> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<usize>().ok()?.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n30 22 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw";

    fn memory(mounts: &str, cgroups: &str, limits: &[(&str, &str)]) -> Option<usize> {
        let proc = [
            ("/proc/meminfo", "MemTotal:    8 kB\nMemFree: 1 kB\n"),
            ("/proc/self/mountinfo", mounts),
            ("/proc/self/cgroup", cgroups),
        ];
        memory_bytes_from(|path| {
            proc.iter()
                .chain(limits)
                .find(|(name, _)| Path::new(name) == path)
                .map(|(_, text)| format!("{text}\n"))
        })
    }

    #[test]
    fn the_lowest_limit_of_a_systemd_unit_and_its_slices_applies() {
        let unit = |max, high, slice| {
            let limits = [
                ("/cg/a.slice/t.service/memory.max", max),
                ("/cg/a.slice/t.service/memory.high", high),
                ("/cg/a.slice/memory.max", slice),
                ("/cg/b.slice/memory.max", "1"),
            ];
            memory(V2, "0::/a.slice/t.service", &limits)
        };
        assert_eq!(unit("500", "max", "700"), Some(500));
        assert_eq!(unit("500", "400", "max"), Some(400));
        assert_eq!(unit("max", "max", "700"), Some(700));
        assert_eq!(unit("max", "max", "9000"), Some(8_192));
    }

    #[test]
    fn version_1_is_read_on_a_hybrid_host() {
        let mounts = format!("{V2}\n31 22 0:27 / /v1 rw - cgroup cgroup rw,cpu,memory");
        let limits = [
            ("/v1/a/b/memory.limit_in_bytes", "9223372036854771712"),
            ("/v1/a/memory.limit_in_bytes", "600"),
        ];
        assert_eq!(memory(&mounts, "5:pids:/x\n4:cpu,memory:/a/b\n0::/", &limits), Some(600));
    }

    #[test]
    fn a_container_finds_its_limit_at_the_mount_point() {
        assert_eq!(memory(V2, "0::/", &[("/cg/memory.max", "300")]), Some(300));
        let mount = r"31 22 0:27 /docker/a\134x2db /v1 ro - cgroup cgroup rw,memory";
        assert_eq!(
            memory(mount, r"4:memory:/docker/a\x2db", &[("/v1/memory.limit_in_bytes", "200")]),
            Some(200)
        );
    }

    #[test]
    fn without_proc_the_memory_is_unknown() {
        assert_eq!(memory_bytes_from(|_| None), None);
    }
}
