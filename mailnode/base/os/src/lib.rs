//! The system calls that differ between Linux and macOS. Linux is for production; macOS is for `quorumail dev`. Other
//! crates call these functions instead of testing `target_os`, and each function states what it does on macOS.
//!
//! # Durability
//!
//! On macOS, fsync(2) leaves data in the drive's cache; only `fcntl(F_FULLFSYNC)` flushes that. The standard library
//! implements both [`File::sync_all`](std::fs::File::sync_all) and [`File::sync_data`](std::fs::File::sync_data) with
//! `F_FULLFSYNC` there, and returns an error on a file system that lacks it. Every sync of a file or a directory in
//! this workspace, in the index (fjall, lsm-tree) and in directory repositories (object_store) uses one of the two, so
//! there is no wrapper for them here. Never call `fsync` or `fdatasync` through nix or rustix.
//!
//! # Differences that need no call
//!
//! - jemalloc has no background thread on macOS. Its build script leaves the option out there, so an idle node keeps
//!   the memory that it has freed.
//! - The loopback interface of macOS has only 127.0.0.1. `quorumail dev` detects that and separates its nodes by port.
//! - Nodes exit with a killed `quorumail dev` because their standard input closes, which works on both systems.

mod cgroup;
mod file;
mod process;
mod socket;

pub use cgroup::cgroup_limit;
pub use file::{
    DiskSpace, check_access, disk_space, evict_cached, prefetch_first_page, reserve, sync_batch,
    watch_event_path, write_vectored_at,
};
pub use process::{
    confine, disable_huge_pages, lower_thread_priority, open_file_count, raise_low_open_file_limit,
    raise_open_file_limit, resident_memory, thread_count,
};
pub use socket::limit_unsent;
