//! A load generator for SMTP and IMAP servers, ours and others alike: plain sockets, no knowledge of what is behind them.
//! Prints one JSON line. `tests/bench/bench.py` starts the servers and sets the lines side by side.
#![allow(clippy::print_stdout, reason = "the figures are this program's output")]

mod commands;
mod folder;
mod imap;
mod line;
mod smtp;
mod words;

use clap::{Parser, Subcommand};

/// Load for a mail server that was started for it.
#[derive(Debug, Parser)]
#[command(name = "quorumail-bench")]
struct Arguments {
    #[command(subcommand)]
    load: Load,
}

#[derive(Debug, Subcommand)]
enum Load {
    /// Sends messages over several connections and waits until all of them can be read.
    Smtp(smtp::SmtpLoad),
    /// Appends, selects and fetches over one connection.
    Imap(imap::ImapLoad),
    /// Fills a folder over several connections and opens it.
    Folder(folder::FolderLoad),
    /// Fills a folder and times the commands that span it.
    Commands(commands::CommandsLoad),
    /// No load: compacts the index of a stopped Quorumail node, and counts its bytes by kind of key.
    Index {
        /// The directory `index` in the node's data directory.
        directory: std::path::PathBuf,
    },
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let figures = match Arguments::parse().load {
        Load::Smtp(load) => serde_json::to_value(smtp::run(load).await?)?,
        Load::Imap(load) => serde_json::to_value(imap::run(load).await?)?,
        Load::Commands(load) => serde_json::to_value(commands::run(load).await?)?,
        Load::Folder(load) => serde_json::to_value(folder::run(load).await?)?,
        Load::Index { directory } => {
            anyhow::ensure!(directory.join("keyspaces").is_dir(), "{} is not an index", directory.display());
            let usage = quorumail_store::measure_index(&directory)?;
            serde_json::json!({ "kinds": usage.kinds, "table_bytes": usage.table_bytes })
        }
    };
    println!("{figures}");
    Ok(())
}
