//! Limits the guesses at a mailbox's recorded facts, across all agents and console processes.

use jiff::{SignedDuration, Timestamp};

use crate::{
    Desk, DeskError,
    records::{Batch, retry},
};

/// Attempts per mailbox within [`WINDOW`].
pub(super) const MAX_ATTEMPTS: usize = 5;
const WINDOW: SignedDuration = SignedDuration::from_hours(1);

/// The record of a mailbox's recent attempts: their times.
pub(super) fn key(address: &str) -> String {
    format!("reset/attempts/{address}")
}

/// Counts an attempt before it is checked, so that concurrent ones count too. Returns how many are left after it.
pub(super) async fn count(desk: &Desk, address: &str, now: Timestamp) -> Result<usize, DeskError> {
    retry(|| async {
        let key = key(address);
        let stored = desk.records().get::<Vec<Timestamp>>(&key).await?;
        let version = stored.as_ref().map(|stored| stored.version);
        let times = with_attempt(stored.map(|stored| stored.value).unwrap_or_default(), now).ok_or_else(|| {
            let text = "There were too many wrong answers for this mailbox. Try again in an hour, or verify the \
                        caller another way.";
            DeskError::Invalid(text.to_owned())
        })?;
        let mut batch = Batch::new();
        batch.put(key.clone(), &times).expect(key, version);
        desk.records().commit(batch).await?;
        Ok(MAX_ATTEMPTS - times.len())
    })
    .await
}

fn with_attempt(mut times: Vec<Timestamp>, now: Timestamp) -> Option<Vec<Timestamp>> {
    times.retain(|time| now.duration_since(*time).abs() < WINDOW);
    times.push(now);
    (times.len() <= MAX_ATTEMPTS).then_some(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attempt_is_allowed_again_when_the_oldest_is_an_hour_old() {
        let minute = |minutes: i64| Timestamp::UNIX_EPOCH + SignedDuration::from_mins(minutes);
        let times = (0..5).try_fold(Vec::new(), |times, n| with_attempt(times, minute(n))).unwrap();
        assert_eq!(with_attempt(times.clone(), minute(59)), None);
        assert_eq!(with_attempt(times, minute(60)), Some([1, 2, 3, 4, 60].map(minute).to_vec()));
    }
}
