//! Records which process runs a node, so that `quorumail drill` can kill it.

use std::{io, path::Path};

use nix::{
    sys::signal::{Signal, kill},
    unistd::{Pid, getpgid, getsid},
};
use serde::{Deserialize, Serialize};

use crate::state::{self, StateError};

/// The file beside a node's configuration. It exists while the node runs.
pub(crate) const FILE: &str = "process.json";

/// The process of a node.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Process {
    /// Its process ID.
    pub pid: u32,
    /// Whether it is started again when it ends.
    pub restarts: bool,
    /// The process ID of `quorumail dev`.
    pub(crate) supervisor: u32,
}

impl Process {
    /// That of a node in the state directory `dir`, unless it has ended.
    pub fn of_node(dir: &Path, node: u64) -> Result<Option<Self>, StateError> {
        state::read_json(&dir.join(format!("node-{node}")).join(FILE))
    }

    /// Sends SIGKILL. The record may be left from a run that was killed, or come from a container, so the process must
    /// look like a node: it leads a process group in the session of a running supervisor.
    pub fn kill(&self) -> io::Result<()> {
        let id = |pid: u32| i32::try_from(pid).ok().filter(|pid| *pid > 1).map(Pid::from_raw);
        let is_node = |(pid, supervisor): &(Pid, Pid)| {
            getpgid(Some(*pid)) == Ok(*pid)
                && getsid(Some(*supervisor)).is_ok_and(|session| getsid(Some(*pid)) == Ok(session))
        };
        match id(self.pid).zip(id(self.supervisor)).filter(is_node) {
            Some((pid, _)) => Ok(kill(pid, Signal::SIGKILL)?),
            None => Err(io::Error::other(format!(
                "process {} is not a node of a running quorumail dev",
                self.pid
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::process::{CommandExt as _, ExitStatusExt as _},
        process::Command,
    };

    use super::*;

    #[test]
    fn a_process_is_killed_only_while_its_supervisor_runs() {
        let mut ended = Command::new("true").spawn().unwrap();
        ended.wait().unwrap();
        let mut node = Command::new("sleep").arg("30").process_group(0).spawn().unwrap();
        let record = |supervisor| Process { pid: node.id(), restarts: true, supervisor };
        assert!(record(ended.id()).kill().is_err());
        record(std::process::id()).kill().unwrap();
        assert_eq!(node.wait().unwrap().signal(), Some(9));
    }
}
