//! The command line: everything is in [`quorumail_cli`].

use std::process::ExitCode;

fn main() -> ExitCode {
    quorumail_cli::main()
}
