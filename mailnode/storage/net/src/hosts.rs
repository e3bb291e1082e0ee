//! Where other nodes are. A name is looked up once at a time, whoever wants to connect, and what it stood for is used while that takes long.
//!
//! A connection that is given up before the answer comes leaves its lookup behind, and the next one asks again. So a name server that is slow
//! for a moment would be asked ever more, and the nodes would not find each other until somebody ended them.

use std::{collections::HashMap, future::Future, io, net::SocketAddr};

use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Duration, Instant, timeout},
};

/// Between the beginnings of two lookups of a name: so much later than the name server it is seen that a node has moved.
const AGAIN: Duration = Duration::from_secs(1);
/// How long an answer is waited for where one of before is known.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(200);

/// What is known of names. Meant for those of nodes: none is forgotten.
#[derive(Debug, Default)]
pub struct Hosts(Mutex<HashMap<String, Lookup>>);

#[derive(Debug, Clone)]
struct Lookup {
    begun: Instant,
    /// None until there is one.
    answer: watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>,
    /// What the last lookup found that found anything.
    known: Vec<SocketAddr>,
}

impl Hosts {
    /// The addresses that `host:port` stands for.
    ///
    /// # Errors
    /// When nothing is found, and nothing ever was.
    pub async fn find(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        match name.parse() {
            Ok(address) => Ok(vec![address]),
            Err(_) => {
                self.find_with(name, |name| async { Ok(tokio::net::lookup_host(name).await?.collect()) })
                    .await
            }
        }
    }

    async fn find_with<F>(&self, name: &str, look_up: impl FnOnce(String) -> F) -> io::Result<Vec<SocketAddr>>
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    {
        let Lookup { mut answer, known, .. } = self.lookup(name, look_up);
        let answered = answer.wait_for(Option::is_some);
        let answered =
            if known.is_empty() { Ok(answered.await) } else { timeout(REFRESH_TIMEOUT, answered).await };
        match answered.map(|answer| answer.map(|answer| answer.clone())) {
            Ok(Ok(Some(Ok(found)))) => Ok(found),
            _ if !known.is_empty() => Ok(known),
            Ok(Ok(Some(Err(reason)))) => Err(io::Error::other(reason)),
            _ => Err(io::Error::other("the lookup ended without a result")),
        }
    }

    /// The one that is under way, or was begun a moment ago; otherwise a new one.
    fn lookup<F>(&self, name: &str, look_up: impl FnOnce(String) -> F) -> Lookup
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
    {
        let mut lookups = self.0.lock();
        let mut known = Vec::new();
        if let Some(last) = lookups.get(name) {
            // Who answers goes once that is done.
            let ended = last.answer.has_changed().is_err();
            if !ended || last.begun.elapsed() < AGAIN {
                return last.clone();
            }
            let found = last.answer.borrow().clone();
            known = found.and_then(Result::ok).unwrap_or_else(|| last.known.clone());
        }
        let (teller, answer) = watch::channel(None);
        let looking = look_up(name.to_owned());
        tokio::spawn(async move {
            let found = looking.await.map_err(|error| error.to_string());
            let found = found
                .and_then(|found| if found.is_empty() { Err("no address".to_owned()) } else { Ok(found) });
            teller.send_replace(Some(found));
        });
        let lookup = Lookup { begun: Instant::now(), answer, known };
        lookups.insert(name.to_owned(), lookup.clone());
        lookup
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use super::*;

    const NAME: &str = "node-1.example:9444";

    fn address(last: u8) -> Vec<SocketAddr> {
        vec![([192, 0, 2, last], 9444).into()]
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_name_server_is_asked_once_at_a_time_and_keeps_nobody_from_a_node_that_was_found_before() {
        let (hosts, asked) = (Hosts::default(), &AtomicU32::new(0));
        let find = |takes: u64, answer: io::Result<Vec<SocketAddr>>| {
            hosts.find_with(NAME, move |_| {
                asked.fetch_add(1, Relaxed);
                async move {
                    tokio::time::sleep(Duration::from_secs(takes)).await;
                    answer
                }
            })
        };
        // Given up again and again, as connections are, and found all the same.
        for _ in 0..9 {
            assert!(timeout(Duration::from_secs(1), find(10, Ok(address(1)))).await.is_err());
        }
        assert_eq!(find(10, Ok(address(9))).await.unwrap(), address(1));
        assert_eq!(asked.load(Relaxed), 1);

        // It has moved; until that is known, what is known serves.
        let begun = Instant::now();
        while find(10, Ok(address(2))).await.unwrap() != address(2) {}
        assert_eq!(begun.elapsed().as_secs(), 10);
        assert_eq!(asked.load(Relaxed), 2);

        // No answer at all takes away nothing.
        for _ in 0..3 {
            tokio::time::sleep(AGAIN).await;
            assert_eq!(find(0, Err(io::Error::other("no server"))).await.unwrap(), address(2));
        }
        assert_eq!(asked.load(Relaxed), 5);
    }

    #[tokio::test]
    async fn names_are_looked_up_and_addresses_are_not() {
        let hosts = Hosts::default();
        assert!(hosts.find("localhost:25").await.unwrap().iter().all(|found| found.ip().is_loopback()));
        assert_eq!(hosts.find("192.0.2.1:9444").await.unwrap(), address(1));
        assert!(hosts.find("no port").await.is_err());
    }
}
