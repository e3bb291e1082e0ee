//! A shared pointer and two attributes that shorten the compilation of the crates that use them.
//!
//! To prove a future `Send`, the compiler visits every type that the future can reach, and it starts again for each
//! method of an `async_trait`. The Raft engine, the index and the DNS resolver consist of very many types. Behind a
//! trait object, they are visited only once. [`async_impl`] lets the methods of an `async_trait` share their proofs,
//! and [`boxed`] compiles a large `async fn` only in its own crate.

use std::{
    borrow::Borrow,
    ops::Deref,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

pub use quorumail_opaque_macros::{async_impl, boxed};
use sync_wrapper::SyncWrapper;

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

/// The future that a [`boxed`] method awaits. It is `Sync`, so that boxing does not take that from a released method.
#[doc(hidden)]
pub struct OpaqueFuture<'a, T>(SyncWrapper<Pin<Box<dyn Future<Output = T> + Send + 'a>>>);

impl<'a, T> OpaqueFuture<'a, T> {
    /// Wraps a boxed future.
    pub fn new(future: Pin<Box<dyn Future<Output = T> + Send + 'a>>) -> Self {
        Self(SyncWrapper::new(future))
    }
}

impl<T> Future for OpaqueFuture<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.0.get_mut().as_mut().poll(context)
    }
}
