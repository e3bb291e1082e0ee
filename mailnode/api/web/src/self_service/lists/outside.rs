//! Outside addresses that an owner adds: their daily limit, and their approval by the support desk.

use axum::http::StatusCode;
use quorumail_access::{
    groups,
    support::{self, SupportDesk},
};
use quorumail_lists::{approvals::MAX_PENDING, owners::NewMember};
use quorumail_message::Address;
use quorumail_store::{
    ListRecord, RecordCondition, RecordWrite,
    support::{MEMBER_REQUESTS, MemberRequest, member_key},
};

use super::lists;
use crate::portal::{PageError, Visit};

/// Outside addresses that one user may add in a day (UTC), to all lists. They are not asked for their consent.
const MAX_PER_DAY: u32 = 50;
/// The key in the user's mailbox data. Its value is the JSON of the day since 1970 and the count.
const COUNT_KEY: &str = "state/lists/outside-members";
const DAY_MILLIS: i64 = 24 * 60 * 60 * 1000;

/// The user's count of outside addresses, which covers all nodes.
pub(super) struct DailyCount {
    /// The day and its count.
    state: (i64, u32),
    version: u64,
}

impl DailyCount {
    pub(super) async fn read(visit: &Visit) -> Result<Self, PageError> {
        let stored = visit.data().get(&[COUNT_KEY]).await?.pop();
        let state = stored.as_ref().and_then(|record| serde_json::from_slice(&record.value).ok());
        Ok(Self { state: state.unwrap_or_default(), version: stored.map_or(0, |record| record.version) })
    }

    pub(super) fn add_one(&mut self) -> Result<(), PageError> {
        self.state = counted(self.state, groups::now().0 / DAY_MILLIS).ok_or_else(|| {
            let text = format!("You can add at most {MAX_PER_DAY} outside addresses a day.");
            PageError::new(StatusCode::TOO_MANY_REQUESTS, text)
        })?;
        Ok(())
    }

    /// Fails if another request has counted since this was read.
    pub(super) async fn save(self, visit: &Visit) -> Result<(), PageError> {
        let value = serde_json::to_vec(&self.state).map_err(|_| PageError::unavailable())?;
        let unchanged = RecordCondition { key: COUNT_KEY.to_owned(), version: self.version };
        let write = RecordWrite { key: COUNT_KEY.to_owned(), value: Some(value.into()), version: 0 };
        match visit.data().commit(vec![unchanged], vec![write]).await? {
            true => Ok(()),
            false => Err(PageError::new(StatusCode::CONFLICT, "Nothing was changed. Try again.")),
        }
    }
}

/// The outside members that the user may still add to a list. Nothing is stored before [`Allowance::spend`].
pub(super) struct Allowance {
    /// The desk that must approve them, if any; or why none can be added.
    desk: Result<Option<SupportDesk>, PageError>,
    /// The addresses that awaited approval before.
    pending: Vec<String>,
    count: DailyCount,
    taken: usize,
}

impl Allowance {
    pub(super) async fn read(visit: &Visit, list: &ListRecord) -> Result<Self, PageError> {
        let account = &visit.user.account;
        let desk = if support::has_permissions_approvers(&visit.portal.groups, list.address.domain()).await? {
            let text = "The support desk that must approve this is not in service.";
            let desk = lists(visit).approving_desk(list).await?;
            desk.map(Some).ok_or_else(|| PageError::new(StatusCode::CONFLICT, text))
        } else if account.forbids_user_forwarding() || !account.permissions.send {
            let text = "Your administrator does not allow you to add outside addresses.";
            Err(PageError::new(StatusCode::FORBIDDEN, text))
        } else {
            Ok(None)
        };
        let pending = lists(visit).pending_members(list).await?;
        Ok(Self { desk, pending, count: DailyCount::read(visit).await?, taken: 0 })
    }

    /// Makes room for one more member. Returns whether it needs an approval.
    pub(super) fn take(&mut self, member: &Address) -> Result<bool, PageError> {
        let needs_approval = self.desk.as_ref().map_err(PageError::clone)?.is_some();
        if needs_approval && self.pending.contains(&member.key()) {
            return Ok(true);
        }
        if needs_approval && self.pending.len() + self.taken >= MAX_PENDING {
            let text = "Too many addresses of this list await approval.";
            return Err(PageError::new(StatusCode::TOO_MANY_REQUESTS, text));
        }
        self.count.add_one()?;
        self.taken += 1;
        Ok(needs_approval)
    }

    /// Counts what was taken, and asks the approvers for the members that need them.
    pub(super) async fn spend(
        self,
        visit: &Visit,
        list: &ListRecord,
        asked: &[NewMember],
    ) -> Result<(), PageError> {
        if self.taken > 0 {
            self.count.save(visit).await?;
        }
        let Ok(Some(desk)) = self.desk else { return Ok(()) };
        let (account, mut writes) = (&visit.user.account, Vec::new());
        lists(visit).record_requests(list, account, asked, &self.pending).await?;
        for member in asked.iter().map(|one| one.address.key()).filter(|key| !self.pending.contains(key)) {
            let request = MemberRequest::new(account.address.key(), list.address.key(), member);
            let key = member_key(MEMBER_REQUESTS, &request.list, &request.member);
            let value = serde_json::to_vec(&request).map_err(|_| PageError::unavailable())?;
            writes.push(RecordWrite { key, value: Some(value.into()), version: 0 });
        }
        if !writes.is_empty() {
            desk.records.commit(Vec::new(), writes).await?;
        }
        Ok(())
    }
}

/// The day and its count after one more address; `None` beyond the limit.
fn counted((day, count): (i64, u32), today: i64) -> Option<(i64, u32)> {
    // Around midnight, nodes may disagree on the day.
    if today > day { Some((today, 1)) } else { (count < MAX_PER_DAY).then(|| (day, count + 1)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_outside_members_starts_afresh_only_on_a_later_day() {
        assert_eq!(counted((7, MAX_PER_DAY - 1), 7), Some((7, MAX_PER_DAY)));
        let full = (7, MAX_PER_DAY);
        assert_eq!([counted(full, 6), counted(full, 7), counted(full, 8)], [None, None, Some((8, 1))]);
    }
}
