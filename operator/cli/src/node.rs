//! `quorumail node`.

use std::time::Duration;

use clap::Subcommand;

use crate::{
    Failure,
    connect::Target,
    node_recovery::{self, RecoverArgs},
    node_salvage::{self, NodeSalvageArgs},
    output::{self, Format},
    progress,
};

#[derive(Debug, Subcommand)]
pub(super) enum NodeCommand {
    /// Transfer all leadership away from a mailnode, e.g. before a planned stop. It takes none back for five minutes.
    Drain {
        /// Mailnode number, as shown by `status`.
        node: usize,
        /// Timeout in seconds.
        #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=600))]
        timeout: u32,
    },
    /// Continue from the surviving volumes after those of a majority were lost. Shows what may be missing, and asks.
    Recover(RecoverArgs),
    /// Add the mail that only a refused or retired volume has to the cluster. Shows the plan, and asks.
    Salvage(NodeSalvageArgs),
}

pub(super) async fn run(target: &Target, format: Format, command: &NodeCommand) -> Result<(), Failure> {
    let (node, timeout) = match command {
        NodeCommand::Drain { node, timeout } => (node, timeout),
        NodeCommand::Recover(args) => return Box::pin(node_recovery::run(target, format, args)).await,
        NodeCommand::Salvage(args) => return Box::pin(node_salvage::run(target, format, args)).await,
    };
    let client = target.connect().await?;
    if target.admin.is_empty() && *node >= client.nodes() {
        return Err(Failure::Usage(format!(
            "mailnode {node} does not exist; the cluster has {} mailnodes",
            client.nodes()
        )));
    }
    let (mut most, mut left) = (0_u64, 0_u64);
    let look = async || {
        // A moment without an answer leaves what is shown.
        if let Ok(status) = client.cluster_status_soon().await {
            let led = status.groups.iter().filter(|group| group.leader == Some(*node as u64));
            left = led.count() as u64;
            most = most.max(left);
        }
        (most - left, most, format!("transferring leadership from mailnode {node}"))
    };
    let work = client.hand_over(*node, Duration::from_secs((*timeout).into()));
    match progress::follow(format, work, look).await? {
        0 => output::line(&format!(
            "mailnode {node} is drained and takes no leadership for the next five minutes"
        )),
        left => Err(Failure::Failed(format!("mailnode {node} still leads {left} groups after {timeout} s"))),
    }
}
