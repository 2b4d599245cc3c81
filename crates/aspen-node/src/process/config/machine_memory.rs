//! The default memory budget of a server, from the memory of its machine or container.
//!
//! `cargo xtask` compiles this file too, so it uses only the standard library.

use std::path::Path;

/// The smallest value of `memory_bytes_max`.
pub(crate) const MEMORY_BYTES_MIN: usize = 64 * 1024 * 1024;

/// Divides a quarter of the memory among `nodes`, which leaves room for requests and the kernel's
/// page cache. Returns `None` on a system without `/proc`.
pub(crate) fn default_budget(nodes: usize) -> Option<usize> {
    let bytes = usable_bytes(|path| std::fs::read_to_string(path).ok())?;
    Some((bytes / 4 / nodes).max(MEMORY_BYTES_MIN))
}

fn usable_bytes(read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let info = read(Path::new("/proc/meminfo")).unwrap_or_default();
    let kib = info.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"));
    let total = kib.and_then(|kib| kib.trim().parse::<usize>().ok()?.checked_mul(1024))?;
    let cgroups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    Some(cgroups.lines().filter_map(|line| cgroup_limit(line, &read)).fold(total, usize::min))
}

/// Returns the lowest limit of a cgroup and its ancestors. A container may see its own cgroup as
/// the root.
fn cgroup_limit(line: &str, read: impl Fn(&Path) -> Option<String>) -> Option<usize> {
    let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
    let (mount, files): (_, &[_]) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        "memory" => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
        _ => return None,
    };
    let dirs = Path::new(path).ancestors().map(|dir| Path::new(mount).join(dir));
    let paths = dirs.flat_map(|dir| files.iter().map(move |file| dir.join(file)));
    // With cgroup v1, this is the only sign of a limit above the container's root.
    let stats =
        Path::new(path).ancestors().map(|dir| Path::new(mount).join(dir).join("memory.stat"));
    let inherited = stats.filter_map(|path| {
        let limit = |line: &str| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok();
        read(&path)?.lines().find_map(limit)
    });
    paths.filter_map(|path| read(&path)?.trim().parse().ok()).chain(inherited).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_machine_and_its_cgroups_applies() {
        for (cgroup, file, limit, expected) in [
            ("0::/", "memory.max", "max\n", 8192),
            ("0::/", "memory.max", "100\n", 100),
            ("0::/a/b", "a/memory.high", "200\n", 200),
            ("0::/a/b", "c/memory.max", "200\n", 8192),
            ("4:memory:/docker/a\n0::/", "memory/memory.limit_in_bytes", "300\n", 300),
            ("4:memory:/a/b", "memory/memory.stat", "rss 1\nhierarchical_memory_limit 400\n", 400),
            ("4:memory:/a", "memory/a/memory.limit_in_bytes", "9223372036854771712\n", 8192),
        ] {
            let read = |path: &Path| match path.to_str()? {
                "/proc/meminfo" => Some("MemTotal:    8 kB\nMemFree: 1 kB\n".to_owned()),
                "/proc/self/cgroup" => Some(cgroup.to_owned()),
                _ => (path == Path::new("/sys/fs/cgroup").join(file)).then(|| limit.to_owned()),
            };
            assert_eq!(usable_bytes(read), Some(expected), "{cgroup} {file}");
        }
        assert_eq!(usable_bytes(|_| None), None);
    }
}
