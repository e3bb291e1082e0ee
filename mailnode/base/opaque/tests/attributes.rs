//! The attributes change how a method is compiled, and nothing that its callers can observe.

use std::{
    pin::pin,
    sync::{Arc, mpsc},
    task::{Context, Poll, Waker},
};

use async_trait::async_trait;
use quorumail_opaque::{async_impl, boxed};

#[async_trait]
trait Folder {
    type Count;

    fn is_empty(&self) -> bool;
    async fn append(&mut self, lines: &mut Vec<&str>, range: (usize, usize)) -> Self::Count;
    async fn first(&self, prefix: &str) -> Option<Box<dyn AsRef<str> + Send + '_>>;
    async fn longer<'a>(&'a self, other: &'a str) -> &'a str;
    async fn hold(&self, guard: Arc<()>);
    async fn close(self: Box<Self>) -> String;
}

#[async_trait]
trait Connection {
    async fn close(&self) -> usize;
}

struct Text<'a, T>(&'a mut String, T);

#[async_impl]
impl<T: Send + Sync> Folder for Text<'_, T> {
    type Count = usize;

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    async fn append(&mut self, lines: &mut Vec<&str>, (start, end): (usize, usize)) -> Self::Count {
        self.0.extend(lines.drain(start..end));
        self.0.len()
    }

    async fn first(&self, prefix: &str) -> Option<Box<dyn AsRef<str> + Send + '_>> {
        Some(Box::new(self.0.strip_prefix(prefix)?))
    }

    async fn longer<'a>(&'a self, other: &'a str) -> &'a str {
        if other.len() > self.0.len() { other } else { self.0 }
    }

    async fn hold(&self, _: Arc<()>) {
        std::future::pending().await
    }

    async fn close(self: Box<Self>) -> String {
        std::mem::take(self.0)
    }
}

#[async_impl]
impl<T: Send + Sync> Connection for Text<'_, T> {
    async fn close(&self) -> usize {
        self.0.len()
    }
}

struct Reader;

impl Reader {
    /// Holds a large buffer, and a value that is not `Sync`, across an await.
    #[boxed]
    async fn read(&self, mut length: usize, accept: &(dyn Fn(&[u8]) -> bool + Sync)) -> Option<usize> {
        let (buffer, (_sender, _receiver)) = ([0; 4096], mpsc::channel::<()>());
        std::future::ready(()).await;
        length = length.min(buffer.len());
        accept(&buffer[..length]).then_some(length)
    }
}

#[async_impl]
impl Connection for Reader {
    async fn close(&self) -> usize {
        let buffer = [1_u8; 4096];
        std::future::ready(()).await;
        buffer.iter().map(|byte| usize::from(*byte)).sum()
    }
}

fn poll_once<F: Future>(future: F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn an_async_impl_serves_the_callers_of_its_async_trait() {
    let mut text = String::new();
    let mut folder: Box<dyn Folder<Count = usize>> = Box::new(Text(&mut text, ()));
    let mut lines = vec!["a", "b", "c"];
    assert!(folder.is_empty());
    assert_eq!(poll_once(folder.append(&mut lines, (0, 2))), Poll::Ready(2));
    assert_eq!(lines, ["c"]);
    let rest = poll_once(folder.first(&String::from("a")));
    assert!(matches!(&rest, Poll::Ready(Some(rest)) if (**rest).as_ref() == "b"));
    drop(rest);
    assert_eq!(poll_once(folder.longer("xyz")), Poll::Ready("xyz"));
    assert_eq!(poll_once(folder.close()), Poll::Ready("ab".to_owned()));
    assert_eq!(poll_once(Connection::close(&Text(&mut text, ()))), Poll::Ready(0));
}

#[test]
fn the_future_of_an_async_impl_owns_its_arguments_until_it_is_dropped() {
    let (mut text, guard) = (String::new(), Arc::new(()));
    let folder = Text(&mut text, ());
    let mut future = folder.hold(Arc::clone(&guard));
    assert!(poll_once(&mut future).is_pending());
    assert_eq!(Arc::strong_count(&guard), 2);
    drop(future);
    assert_eq!(Arc::strong_count(&guard), 1);
}

#[test]
fn an_async_impl_boxes_the_body_itself_and_nothing_around_it() {
    assert!((4096..4096 + 64).contains(&size_of_val(&*Reader.close())));
}

#[test]
fn the_future_of_a_boxed_method_is_small_send_and_sync() {
    fn shareable<F: Send + Sync>(future: F) -> F {
        future
    }
    let future = shareable(Reader.read(5000, &|bytes| !bytes.is_empty()));
    assert!(size_of_val(&future) < 128);
    assert_eq!(poll_once(future), Poll::Ready(Some(4096)));
}
