//! SORT and THREAD. RFC 5256, RFC 5267 3 (ESORT).

use std::sync::Arc;

use quorumail_memory::Reservation;
use quorumail_text::Forest;

use super::{
    Done, Reply, Session, Stop,
    fetching::{Read, Reading},
    rows::{self, Row},
};
use crate::{
    Closed, Digest, Failure, Mailbox,
    command::{SearchReturn, Sort, Thread, ThreadAlgorithm},
    fetch::Need,
    ordering::{self, Table},
    response::{self, put},
    search,
    sequence::Runs,
};

/// Bytes that are reserved for each message while it is sorted, and while it is threaded.
const SORT_BYTES: usize = 96;
const THREAD_BYTES: usize = 320;

/// What is left to write of a THREAD response.
enum Pending {
    /// A node with its replies, in parentheses.
    Branch(usize),
    Close,
}

impl Session {
    pub(super) async fn sort(&mut self, mailbox: Arc<dyn Mailbox>, tag: &str, sort: Sort) -> Done {
        let sorted = self.sorted(&mailbox, &sort).await;
        if sort.save {
            // RFC 5182 2.1: a failure empties the saved result.
            let numbers = sorted.as_ref().map(|(numbers, _)| numbers.as_slice()).unwrap_or_default();
            self.save_result(sort.search.results.unwrap_or_default(), numbers);
        }
        let (numbers, highest) = sorted?;
        let view = self.selected();
        let name = |number: &u32| if sort.search.uid { view.uid_of(*number) } else { *number };
        let names: Vec<u32> = numbers.iter().map(name).collect();
        match sort.search.results {
            None => self.write_sorted(&names, highest).await?,
            Some(wanted) if wanted == SearchReturn::default() => {}
            Some(wanted) => {
                let highest = self.returned_mod_seq(&mailbox, wanted, &numbers, highest).await?;
                // Only ascending neighbors become a range, so the order is kept.
                let runs: Runs = names.into_iter().collect();
                search::write_extended(
                    &mut self.connection.out,
                    tag,
                    sort.search.uid,
                    wanted,
                    &runs,
                    highest,
                );
            }
        }
        Ok(Reply::ok("sorted"))
    }

    pub(super) async fn thread(&mut self, mailbox: Arc<dyn Mailbox>, thread: Thread) -> Done {
        let (numbers, _) = self.run_search(&mailbox, &thread.search).await?;
        let _memory = self.reserve_for(&numbers, THREAD_BYTES).await?;
        let (mut names, mut posts) = (Vec::with_capacity(numbers.len()), Vec::with_capacity(numbers.len()));
        self.read_keys(&mailbox, &numbers, Some(Digest::ThreadKeys), |row| {
            posts.push(ordering::post(row.digest, row.internal_date)?);
            names.push(if thread.search.uid { row.message.uid } else { row.message.number });
            Some(())
        })
        .await?;
        let arrange = move || match thread.algorithm {
            ThreadAlgorithm::OrderedSubject => Forest::by_subject(&posts),
            ThreadAlgorithm::References => Forest::by_references(&posts),
        };
        let forest = tokio::task::spawn_blocking(arrange).await.map_err(|_| Failure::Unavailable)?;
        self.write_threads(&forest, &names);
        Ok(Reply::ok("threaded"))
    }

    /// The sequence numbers of the matching messages in order, and their highest MODSEQ if the keys ask for it.
    async fn sorted(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        sort: &Sort,
    ) -> Result<(Vec<u32>, Option<u64>), Stop> {
        let (numbers, highest) = self.run_search(mailbox, &sort.search).await?;
        let _memory = self.reserve_for(&numbers, SORT_BYTES).await?;
        let mut table = Table::new(sort.order.clone());
        let digest = table.needs_digest().then_some(Digest::SortKeys);
        self.read_keys(mailbox, &numbers, digest, |row| {
            table.push(row.message.number, row.internal_date, row.size, row.digest)
        })
        .await?;
        let sorted =
            tokio::task::spawn_blocking(move || table.sorted()).await.map_err(|_| Failure::Unavailable)?;
        Ok((sorted, highest))
    }

    async fn reserve_for(&mut self, numbers: &[u32], bytes_each: usize) -> Result<Reservation, Failure> {
        let budget = self.shared.backend.memory();
        Ok(budget.load(numbers.len() * bytes_each, 1).await?)
    }

    /// Passes each message that still exists to `take`, which returns `None` for a digest that it cannot read.
    async fn read_keys(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        mut numbers: &[u32],
        digest: Option<Digest>,
        mut take: impl FnMut(Row<'_>) -> Option<()> + Send,
    ) -> Result<(), Stop> {
        let (shared, view) = (self.shared.clone(), &*self.selected());
        let mut take = |row: Row<'_>| take(row).ok_or(Failure::Unreadable);
        while !numbers.is_empty() {
            let missing = rows::read(&shared, mailbox, view, &mut numbers, digest, &mut take).await?;
            let missing = missing.iter().copied().collect();
            let mut reading =
                Reading::new(shared.clone(), mailbox.clone(), view.folder.id, Need::Nothing, missing)
                    .with(digest.into_iter().collect());
            loop {
                reading.refill(view);
                let batch = reading.next().await?;
                if batch.messages.is_empty() {
                    break;
                }
                for (message, read) in batch.messages.iter().filter(|(_, read)| !matches!(read, Read::Gone)) {
                    let found = read.found().ok_or(Failure::Unreadable)?;
                    let (internal_date, size) = (found.message.internal_date, found.message.size);
                    let digest = found.digests.first().map(|digest| &digest[..]).unwrap_or_default();
                    take(Row { message: *message, internal_date, size, digest })?;
                }
            }
        }
        Ok(())
    }

    async fn write_sorted(&mut self, names: &[u32], highest: Option<u64>) -> Result<(), Closed> {
        self.connection.out.put(b"* SORT");
        for some in names.chunks(1000) {
            for name in some {
                self.connection.out.put(b" ");
                response::number(&mut self.connection.out, (*name).into());
            }
            self.connection.flush_when_full().await?;
        }
        if let Some(highest) = highest {
            put!(&mut self.connection.out, " (MODSEQ {highest})");
        }
        self.connection.out.put(b"\r\n");
        Ok(())
    }

    /// RFC 5256 4: a chain of only replies is a flat list, and each of several replies is a list of its own. Nothing is
    /// sent meanwhile, so that a slow client does not hold the memory of the forest.
    fn write_threads(&mut self, forest: &Forest, names: &[u32]) {
        let out = &mut self.connection.out;
        out.put(if forest.roots.is_empty() { b"* THREAD" } else { &b"* THREAD "[..] });
        let mut pending: Vec<Pending> = forest.roots.iter().rev().copied().map(Pending::Branch).collect();
        while let Some(next) = pending.pop() {
            let Pending::Branch(mut node) = next else {
                out.put(b")");
                continue;
            };
            out.put(b"(");
            loop {
                let replies = &forest.children[node];
                if let Some(name) = names.get(node) {
                    put!(out, "{name}{}", if replies.is_empty() { "" } else { " " });
                }
                let [only] = replies[..] else { break };
                node = only;
            }
            pending.push(Pending::Close);
            pending.extend(forest.children[node].iter().rev().copied().map(Pending::Branch));
        }
        out.put(b"\r\n");
    }
}
