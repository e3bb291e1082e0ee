//! Reads the memory limit of this process's control group, which is the container's limit in a pod. See cgroups(7).

use std::{fs, path::Path};

/// cgroup v1 reports "no limit" as a number close to 2^63.
const UNLIMITED: u64 = 1 << 60;

/// The lowest memory limit of this process's cgroup and its ancestors, in bytes. `None` without a limit, and on macOS.
pub fn cgroup_limit() -> Option<u64> {
    limit(&fs::read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"))
}

/// `membership` has lines of `ID:CONTROLLERS:PATH`; cgroup v2 lists no controllers.
fn limit(membership: &str, mount: &Path) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (mount.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        // A container without a cgroup namespace sees the host's path here, but has its own cgroup mounted as the root.
        let read =
            |dir: &Path| fs::read_to_string(root.join(dir).join(file)).ok()?.trim().parse::<u64>().ok();
        Path::new(path.trim_start_matches('/')).ancestors().filter_map(read).min()
    };
    membership.lines().filter_map(of_line).min().filter(|limit| *limit < UNLIMITED)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(membership: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, content) in files {
            let path = mount.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{content}\n")).unwrap();
        }
        limit(membership, mount.path())
    }

    #[test]
    fn the_limit_of_cgroup_v2_is_the_lowest_of_all_ancestors() {
        assert_eq!(limit_with("0::/\n", &[("memory.max", "536870912")]), Some(512 << 20));
        let files = [("pod/memory.max", "1000"), ("pod/container/memory.max", "max")];
        assert_eq!(limit_with("0::/pod/container\n", &files), Some(1000));
    }

    #[test]
    fn the_limit_of_cgroup_v1_is_found_on_a_host_and_in_a_container() {
        let membership = "5:cpu,cpuacct:/other\n4:memory:/kubepods/pod\n0::/\n";
        assert_eq!(limit_with(membership, &[("memory/kubepods/pod/memory.limit_in_bytes", "7")]), Some(7));
        assert_eq!(limit_with(membership, &[("memory/memory.limit_in_bytes", "8")]), Some(8));
    }

    #[test]
    fn an_unlimited_cgroup_has_no_limit() {
        assert_eq!(limit_with("0::/\n", &[("memory.max", "max")]), None);
        assert_eq!(
            limit_with("4:memory:/\n", &[("memory/memory.limit_in_bytes", "9223372036854771712")]),
            None
        );
        assert_eq!(limit_with("", &[]), None);
    }
}
