//! Gives the sessions of all mail protocols the read scopes of `quorumail-access`.

use std::sync::Arc;

use quorumail_access::read_scope::SharedScope;
use quorumail_listener::pipelining::{CommandFuture, ReadScope};

struct Adapter(SharedScope);

impl ReadScope for Adapter {
    fn enter<'a>(&self, command: CommandFuture<'a>) -> CommandFuture<'a> {
        Box::pin(self.0.clone().run(command))
    }
}

/// A scope in which nothing is confirmed yet.
pub(crate) fn begin() -> Arc<dyn ReadScope> {
    Arc::new(Adapter(SharedScope::default()))
}
