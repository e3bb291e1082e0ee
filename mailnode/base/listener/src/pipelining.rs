//! Lets commands that arrived together share the proof that the store is current. ADR 58.
//!
//! A command must see what was acknowledged before it arrived. A connection reads no input while commands are waiting,
//! so all commands that it executes between two reads have arrived before the first of them starts.

use std::{pin::Pin, sync::Arc};

/// The execution of one command.
pub type CommandFuture<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// A backend's state for consecutive commands of one connection.
pub trait ReadScope: Send + Sync + 'static {
    /// Wraps a command. Its reads need only see what was acknowledged before the scope was created, and what this and
    /// earlier commands in the scope have changed.
    fn enter<'a>(&self, command: CommandFuture<'a>) -> CommandFuture<'a>;
}

/// The scope of the commands that a connection has received so far.
#[derive(Default)]
pub struct Pipelined(Option<Arc<dyn ReadScope>>);

impl Pipelined {
    /// The current scope. If there is none, `begin` creates it.
    pub fn scope(
        &mut self,
        begin: impl FnOnce() -> Option<Arc<dyn ReadScope>>,
    ) -> Option<Arc<dyn ReadScope>> {
        if self.0.is_none() {
            self.0 = begin();
        }
        self.0.clone()
    }

    /// Must be called before every read from the client, and before a command that runs outside the scope.
    pub fn end(&mut self) {
        self.0 = None;
    }
}

/// Runs a command, in the scope if there is one.
pub async fn run<T: Send>(scope: Option<Arc<dyn ReadScope>>, command: impl Future<Output = T> + Send) -> T {
    let mut output = None;
    let mut execution: CommandFuture<'_> = Box::pin(async { output = Some(command.await) });
    if let Some(scope) = scope {
        execution = scope.enter(execution);
    }
    execution.await;
    output.expect("a scope runs its command to the end")
}
