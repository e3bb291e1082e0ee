//! Digests during a rolling upgrade. Below format level 3 a replica may know only [`Digest::ALL`], so the node of the
//! session computes the other kinds from the message, each time.

use bytes::Bytes;
use quorumail_imap::{Digest, Failure, Found, Octets};
use tokio::sync::Semaphore;

use super::OpenMailbox;

/// Whole messages that are in memory for this at a time.
static WHOLE_READS: Semaphore = Semaphore::const_new(1);
/// Octets that are read at first for a kind that needs the whole message.
const FIRST_READ: u32 = 1024 * 1024;

/// The kind that every replica computes and that can stand in for `digest`.
fn known_everywhere(digest: Digest) -> Option<Digest> {
    match digest {
        // They differ only for message/global.
        Digest::BodyRev2 => Some(Digest::Body),
        Digest::BodyStructureRev2 => Some(Digest::BodyStructure),
        digest => Digest::ALL.contains(&digest).then_some(digest),
    }
}

/// `None` if the octets are not enough.
async fn compute(digests: &[Digest], octets: Bytes, size: u32) -> Result<Option<Vec<Bytes>>, Failure> {
    let (digests, whole) = (digests.to_vec(), octets.len() == size as usize);
    let compute = move || -> Option<Vec<Bytes>> {
        digests.iter().map(|digest| digest.compute(&octets, whole).map(Bytes::from)).collect()
    };
    tokio::task::spawn_blocking(compute).await.map_err(|_| Failure::Unavailable)
}

impl OpenMailbox {
    /// [`Mailbox::messages`](quorumail_imap::Mailbox::messages) below format level 3.
    pub(super) async fn messages_while_upgrading(
        &self,
        folder: u64,
        uids: &[u32],
        octets: Octets,
        digests: &[Digest],
    ) -> Result<Vec<Option<Found>>, Failure> {
        let known: Option<Vec<Digest>> = digests.iter().copied().map(known_everywhere).collect();
        if let Some(known) = known {
            return self.stored_messages(folder, uids, octets, &known).await;
        }
        let wanted = match octets {
            Octets::Nothing => 0,
            Octets::Prefix(most) => most,
            Octets::Whole => u32::MAX,
        };
        let prefix =
            digests.iter().map(|digest| digest.prefix().unwrap_or(FIRST_READ)).fold(wanted, u32::max);
        let mut messages = self.stored_messages(folder, uids, Octets::Prefix(prefix), &[]).await?;
        for slot in &mut messages {
            let Some(found) = slot.take() else { continue };
            let mut computed = compute(digests, found.octets.clone(), found.message.size).await?;
            if computed.is_none() {
                let _turn = WHOLE_READS.acquire().await;
                let mut whole =
                    self.stored_messages(folder, &[found.message.uid], Octets::Whole, &[]).await?;
                let Some(whole) = whole.pop().flatten() else { continue };
                computed = compute(digests, whole.octets, found.message.size).await?;
            }
            let octets = Bytes::copy_from_slice(&found.octets[..found.octets.len().min(wanted as usize)]);
            *slot =
                Some(Found { message: found.message, octets, digests: computed.ok_or(Failure::Unreadable)? });
        }
        Ok(messages)
    }
}
