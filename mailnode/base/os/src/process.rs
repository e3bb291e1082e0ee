//! Limits, settings and statistics of this process.

use std::{fs, io};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// `OPEN_MAX` of macOS. Its hard limit is usually "unlimited", which its setrlimit(2) may refuse as a soft limit.
const MACOS_OPEN_MAX: u64 = 10_240;
/// The lowest priority short of idle scheduling; see nice(2).
const LOWEST_PRIORITY: i32 = 19;

/// Turns off transparent huge pages for this process. Does nothing on macOS, which has none.
///
/// # Errors
/// Old kernels refuse the call.
pub fn disable_huge_pages() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    nix::sys::prctl::set_thp_disable(true)?;
    Ok(())
}

/// Raises the soft limit on open files to the hard one; on macOS to at most 10,240. Never lowers it.
///
/// # Errors
/// If the kernel refuses the limit.
pub fn raise_open_file_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let current = if cfg!(target_os = "macos") { macos_soft_limit(limit) } else { limit.maximum };
    Ok(setrlimit(Resource::Nofile, Rlimit { current, maximum: limit.maximum })?)
}

/// [`raise_open_file_limit`] on macOS, where a process starts with 256 files. For programs that need no more than the
/// 1,024 that they get on Linux.
///
/// # Errors
/// If the kernel refuses the limit.
pub fn raise_low_open_file_limit() -> io::Result<()> {
    if cfg!(target_os = "macos") { raise_open_file_limit() } else { Ok(()) }
}

/// `None` means unlimited, as in [`Rlimit`].
fn macos_soft_limit(limit: Rlimit) -> Option<u64> {
    let allowed = limit.maximum.map_or(MACOS_OPEN_MAX, |maximum| maximum.min(MACOS_OPEN_MAX));
    limit.current.map(|current| current.max(allowed))
}

/// Gives the calling thread the lowest CPU priority, permanently. Does nothing on macOS: only on Linux does each
/// thread have its own nice value (setpriority(2)).
///
/// The idle policy (sched(7)) is unsuitable: it also gives reads idle priority, so each waits ten seconds on a busy
/// disk and blocks every thread that needs the same page.
///
/// # Errors
/// If the kernel refuses the priority.
pub fn lower_thread_priority() -> io::Result<()> {
    if cfg!(target_os = "linux") {
        rustix::process::setpriority_process(None, LOWEST_PRIORITY)?;
    }
    Ok(())
}

/// Limits this process permanently: it can allocate `memory` bytes, is killed after `cpu_seconds`, can open no further
/// file or socket, and leaves no core dump. macOS does not limit the memory.
///
/// # Errors
/// If the kernel refuses a limit.
pub fn confine(memory: u64, cpu_seconds: u64) -> io::Result<()> {
    let memory = cfg!(target_os = "linux").then_some((Resource::Data, memory));
    let limits = [(Resource::Cpu, cpu_seconds), (Resource::Core, 0), (Resource::Nofile, 0)];
    for (resource, wanted) in limits.into_iter().chain(memory) {
        let limit = Some(getrlimit(resource).maximum.map_or(wanted, |maximum| maximum.min(wanted)));
        setrlimit(resource, Rlimit { current: limit, maximum: limit })?;
    }
    Ok(())
}

/// Resident memory in bytes. `None` without proc(5), as on macOS.
pub fn resident_memory() -> Option<i64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<i64>().ok()?.checked_mul(1024)
}

/// The number of open file descriptors. `None` if they cannot be listed.
pub fn open_file_count() -> Option<usize> {
    let descriptors = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    fs::read_dir(descriptors).map(Iterator::count).ok()
}

/// The number of threads. `None` without proc(5), as on macOS.
pub fn thread_count() -> Option<usize> {
    fs::read_dir("/proc/self/task").map(Iterator::count).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_open_file_limit_of_macos_is_raised_to_what_it_accepts_and_never_lowered() {
        for (current, maximum, expected) in [
            (Some(256), None, Some(10_240)),
            (Some(256), Some(4_096), Some(4_096)),
            (Some(65_536), None, Some(65_536)),
            (None, None, None),
        ] {
            assert_eq!(macos_soft_limit(Rlimit { current, maximum }), expected);
        }
    }
}
