//! A shared pointer that shortens the compilation of the crates that use it.
//!
//! To prove a future `Send`, the compiler visits every type that the future can reach, and it starts again for each
//! method of an `async_trait`. The Raft engine, the index and the DNS resolver consist of very many types. Behind a
//! trait object, they are visited only once.

use std::{borrow::Borrow, ops::Deref, sync::Arc};

/// Like `Arc<T>`, but `Send` and `Sync` by declaration. Each dereference costs an indirect call.
pub struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> Opaque<T> {
    /// Moves a value to the heap.
    pub fn new(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Clone for Opaque<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
