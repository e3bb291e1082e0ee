//! NOTIFY: reports changes between commands and during IDLE. RFC 5465.
//!
//! Nothing is queued. When the backend signals a change, the session takes a new [`Snapshot`] and reports how it differs
//! from the previous one, so a slow client gets fewer responses and never overflows.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until, timeout_at};

use super::{
    Done, Reply, Session, Stop,
    idle::{LEAST_PAUSE, LOOK_INTERVAL, MOST_PAUSE},
    notify_events::Reporter,
};
use crate::{
    Closed, Failure, Mailbox, Snapshot,
    command::{Fetch, FetchItem, NotifyFilter, NotifySet},
    sequence::{Bound, SequenceSet},
    view::View,
};

/// Most event groups and folder names of one NOTIFY SET.
const MAX_FILTERS: usize = 1000;
const SUPPORTED: &str = "[BADEVENT (MessageNew MessageExpunge FlagChange MailboxName SubscriptionChange \
                         MailboxMetadataChange ServerMetadataChange)]";

/// The state of an active NOTIFY SET.
pub(super) struct Notifier {
    set: NotifySet,
    snapshot: Snapshot,
    /// Whether the snapshot may be out of date.
    is_due: bool,
    /// When a snapshot was last asked for.
    asked: Instant,
    /// The least time until the next one.
    pause: Duration,
    /// The selected folder, and the last UID for which the items of MessageNew were sent.
    fetched: Option<(u64, u32)>,
}

impl Notifier {
    /// Returns when there may be something to report. Cancel safe.
    pub(super) async fn wait(&mut self) {
        if !self.is_due {
            let _ = timeout_at(self.asked + LOOK_INTERVAL, self.snapshot.watch.changed()).await;
            self.is_due = true;
        }
        sleep_until(self.asked + self.pause).await;
    }

    fn retry_later(&mut self) {
        (self.is_due, self.asked, self.pause) = (true, Instant::now(), (self.pause * 2).min(MOST_PAUSE));
    }

    /// Whether the selected folder has events that the client asked for and has not received.
    fn has_news(&self, view: &View, expunges: bool) -> bool {
        let known = &view.folder;
        let Some(now) = self.snapshot.folders.get(&known.id).filter(|now| now.readable) else { return true };
        let now = &now.folder;
        let came_or_went = (now.uid_next, now.messages) != (known.uid_next, known.messages);
        (now.highest_mod_seq > known.highest_mod_seq && (came_or_went || self.set.selected.flags))
            || (expunges && view.len() != known.messages)
    }
}

impl Session {
    pub(super) async fn notify(&mut self, mailbox: Arc<dyn Mailbox>, set: Option<NotifySet>) -> Done {
        if mailbox.notifications().is_none() {
            return Err(Reply::bad("unknown command").into());
        }
        let Some(mut set) = set else {
            self.notifier = None;
            return Ok(Reply::ok("done"));
        };
        if set.unsupported {
            return Err(Reply::no(SUPPORTED, "unsupported event").into());
        }
        let names = |filter: &NotifyFilter| match filter {
            NotifyFilter::Subtree(names) | NotifyFilter::Folders(names) => names.len(),
            NotifyFilter::Personal | NotifyFilter::Subscribed => 1,
        };
        if set.groups.iter().map(|(filter, _)| names(filter)).sum::<usize>() > MAX_FILTERS {
            let text = format!("at most {MAX_FILTERS} folders can be named; use SUBTREE or PERSONAL");
            return Err(Reply::no("[NOTIFICATIONOVERFLOW]", &text).into());
        }
        if !set.fetch.is_empty() && !set.fetch.contains(&FetchItem::Uid) {
            set.fetch.insert(0, FetchItem::Uid);
        }
        // RFC 5465 3.1: NOTIFY SET implies a NOOP.
        self.sync(&mailbox, true).await?;
        let snapshot = self.snapshot(&mailbox, &set, &[]).await?;
        for folder in snapshot.folders.values() {
            self.reporter(&set).initial(folder);
            self.connection.flush_when_full().await?;
        }
        let (asked, pause) = (Instant::now(), LEAST_PAUSE);
        self.notifier =
            Some(Box::new(Notifier { set, snapshot, is_due: false, asked, pause, fetched: None }));
        Ok(Reply::ok("done"))
    }

    /// Reports events until the client starts its next command.
    pub(super) async fn notify_until_input(&mut self, until: Instant) -> Result<(), Closed> {
        let Some(mailbox) = self.mailbox.clone() else { return Ok(()) };
        self.note_selection();
        while self.connection.framer.is_idle() {
            // Commands that still wait in the inflater must not read an older state than these events.
            self.connection.pipelined.end();
            self.report_events(&mailbox, false).await?;
            self.connection.flush().await?;
            let Some(notifier) = &mut self.notifier else { break };
            tokio::select! {
                biased;
                read = self.connection.read(until) => read?,
                () = mailbox.isolated() => return Err(Closed::Shutdown),
                () = notifier.wait() => {}
            }
        }
        Ok(())
    }

    /// Messages that a folder has when it is selected are not new.
    fn note_selection(&mut self) {
        let Some(notifier) = &mut self.notifier else { return };
        let selected = self.view.as_ref().map(|view| (view.folder.id, view.last_uid()));
        if notifier.fetched.map(|(folder, _)| folder) != selected.map(|(folder, _)| folder) {
            notifier.fetched = selected;
        }
    }

    /// Writes the responses that are due. A backend that is unavailable is asked again later.
    pub(super) async fn report_events(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        idling: bool,
    ) -> Result<(), Closed> {
        let Some(mut notifier) = self.notifier.take() else { return Ok(()) };
        match self.report(mailbox, &mut notifier, idling).await {
            Ok(()) => notifier.pause = LEAST_PAUSE,
            Err(Stop::Refused(_)) => notifier.retry_later(),
            Err(Stop::Closed(closed)) => return Err(closed),
        }
        self.notifier = Some(notifier);
        Ok(())
    }

    async fn report(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        notifier: &mut Notifier,
        idling: bool,
    ) -> Result<(), Stop> {
        if notifier.is_due {
            let known: Vec<u64> = notifier.snapshot.folders.keys().copied().collect();
            let now = self.snapshot(mailbox, &notifier.set, &known).await?;
            let before = std::mem::replace(&mut notifier.snapshot, now);
            (notifier.is_due, notifier.asked) = (false, Instant::now());
            self.reporter(&notifier.set).changes(&before, &notifier.snapshot);
        }
        if !notifier.set.selected.messages {
            return Ok(());
        }
        // RFC 5465 6.1.2.
        let expunges = idling || !notifier.set.delayed;
        if self.view.as_ref().is_some_and(|view| notifier.has_news(view, expunges)) {
            self.sync(mailbox, expunges).await?;
        }
        self.fetch_new(mailbox, notifier).await
    }

    /// Sends the items of MessageNew. RFC 5465 5.2.
    async fn fetch_new(&mut self, mailbox: &Arc<dyn Mailbox>, notifier: &mut Notifier) -> Result<(), Stop> {
        while !notifier.set.fetch.is_empty()
            && let (Some(view), Some((_, fetched))) = (&self.view, &mut notifier.fetched)
            && view.last_uid() > *fetched
        {
            let uids = SequenceSet(vec![(Bound::Number(*fetched + 1), Bound::Number(view.last_uid()))]);
            *fetched = view.last_uid();
            // By number, because UID FETCH would report delayed expunges.
            let numbers = view.resolve(&uids, true).map_err(Reply::bad)?.0;
            let ranges = numbers.into_iter().map(|(first, last)| (Bound::Number(first), Bound::Number(last)));
            let (set, items) = (SequenceSet(ranges.collect()), notifier.set.fetch.clone());
            self.fetch(Arc::clone(mailbox), Fetch { uid: false, set, items, changed_since: None }).await?;
        }
        Ok(())
    }

    async fn snapshot(
        &self,
        mailbox: &Arc<dyn Mailbox>,
        set: &NotifySet,
        known: &[u64],
    ) -> Result<Snapshot, Failure> {
        let with_metadata =
            set.groups.iter().any(|(_, events)| events.folder_metadata || events.server_metadata);
        self.ask(mailbox.notifications().ok_or(Failure::Unavailable)?.snapshot(known, with_metadata)).await
    }

    fn reporter<'a>(&'a mut self, set: &'a NotifySet) -> Reporter<'a> {
        let selected = self.view.as_ref().map(|view| view.folder.id);
        Reporter { out: &mut self.connection.out, set, selected, condstore: self.condstore }
    }
}
