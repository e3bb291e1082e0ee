//! `mailnode`: one node of the mail server.

use std::{
    io,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Command, ExitCode},
    sync::Arc,
};

use anyhow::Context as _;
use clap::Parser;
use quorumail_config::Config;
use quorumail_server::{
    attachments,
    node::{self, Node},
    old_volume,
};
use tokio_util::sync::CancellationToken;

/// Threads at least: consensus must go on while another thread is busy.
const MIN_THREADS: usize = 4;

/// Threads share its few arenas, so memory does not grow with their number. `.cargo/config.toml` has its options.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// One node of the Quorumail mail server.
#[derive(Debug, Parser)]
#[command(name = "mailnode", version)]
struct Arguments {
    /// The configuration file (YAML).
    #[arg(long, required_unless_present = "read_volume")]
    config: Option<PathBuf>,
    /// Only let `quorumail node salvage --volume` read a data directory through a Unix socket.
    #[arg(long, hide = true, num_args = 2, value_names = ["DIR", "SOCKET"], conflicts_with_all = ["config", "check"])]
    read_volume: Vec<PathBuf>,
    /// Node number; overrides the configuration file and POD_NAME.
    #[arg(long)]
    node: Option<u64>,
    /// Exit when standard input is closed, so that the node stops with its parent process.
    #[arg(long)]
    exit_with_stdin: bool,
    /// Validate the configuration and exit.
    #[arg(long)]
    check: bool,
}

fn main() -> ExitCode {
    // A transparent huge page is resident as a whole, however little of it is in use. Old kernels refuse the call.
    let _ = quorumail_os::disable_huge_pages();
    if let Some(code) = attachments::run_if_child() {
        return code;
    }
    let arguments = Arguments::parse();
    quorumail_logging::start("info,openraft=warn");
    quorumail_listener::tls::install_provider();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<node::Restart>() => {
            tracing::warn!("{error}");
            let error = restart();
            tracing::error!(%error, "failed to restart; start the mailnode again");
            ExitCode::FAILURE
        }
        Err(error) => {
            tracing::error!(error = format!("{error:#}"), "mailnode exiting");
            ExitCode::FAILURE
        }
    }
}

/// Replaces this process, which needs no supervisor and causes no back-off in Kubernetes. Returns only if that fails.
fn restart() -> io::Error {
    match std::env::current_exe() {
        Ok(program) => Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let config = arguments.config.as_ref().map(|file| Config::load(file, arguments.node)).transpose()?;
    if arguments.check {
        return Ok(());
    }
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get).max(MIN_THREADS);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let ended = runtime.block_on(async {
        let stop = CancellationToken::new();
        node::stop_on_signal(stop.clone()).context("failed to listen for signals")?;
        if arguments.exit_with_stdin {
            node::stop_on_end_of_stdin(stop.clone());
        }
        let Some(config) = config else {
            return old_volume::serve_retired(&arguments.read_volume[0], &arguments.read_volume[1], stop)
                .await;
        };
        let node = tokio::select! {
            started = Node::start(Arc::new(config)) => started?,
            () = stop.cancelled() => return Ok(()),
        };
        // On a worker, so that the node's periodic checks do not wake this thread as well.
        tokio::spawn(node.run(stop))
            .await
            .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    });
    // The thread that reads standard input never ends by itself.
    runtime.shutdown_background();
    ended
}
