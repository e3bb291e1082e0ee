//! Adds members. Anything but one plain address is previewed first, with what will be added and what not.

use std::collections::HashSet;

use askama::Template;
use quorumail_lists::owners::{Candidate, NewMember};
use quorumail_message::Address;
use quorumail_store::ListRecord;

use super::{
    Fields, Outcome, PATH, audit, lists,
    members::{MAX_CHARS, not_an_address},
    outside::Allowance,
    pasted::{self, Item},
    path_of,
};
use crate::portal::{Layout, PageError, Visit, format, render};

/// Addresses of one form.
const MAX_ITEMS: usize = 500;
const MAX_NAME_CHARS: usize = 100;

#[derive(Template)]
#[template(path = "self_service/list_preview.html")]
struct Preview {
    layout: Layout,
    list: String,
    path: String,
    plan: Plan,
}

#[derive(Default)]
struct Plan {
    accepted: Vec<Accepted>,
    /// With the text as it was given.
    refused: Vec<(String, PageError)>,
}

struct Accepted {
    member: NewMember,
    is_outside: bool,
    needs_approval: bool,
    /// Its domain has no dot, so it is probably incomplete.
    is_doubtful: bool,
}

/// The member that an address stands for, and whether it is outside.
fn member_of(who: &Address, name: &str, candidate: Candidate) -> Result<(NewMember, bool), PageError> {
    let why = match candidate {
        Candidate::Colleague(primary) => return Ok((NewMember::new(primary, String::new()), false)),
        Candidate::Outside => {
            return Ok((NewMember::new(who.clone(), format::one_line(name, MAX_NAME_CHARS)), true));
        }
        Candidate::Member => "is a member already.",
        Candidate::Unsubscribed => "has left this list. Only they can join again.",
        Candidate::List => "is a list. Only your administrator can add it.",
        Candidate::OtherTenant => "belongs to another organization. Only your administrator can add it.",
        Candidate::Banned => "is banned from this list.",
        _ => "does not exist. Check the spelling.",
    };
    Err(PageError::invalid(format!("{who} {why}")))
}

impl Plan {
    async fn new(
        visit: &Visit,
        list: &ListRecord,
        items: &[Item],
    ) -> Result<(Self, Option<Allowance>), PageError> {
        if items.is_empty() {
            return Err(PageError::invalid("No address was given."));
        }
        if items.len() > MAX_ITEMS {
            return Err(PageError::invalid(format!("Add at most {MAX_ITEMS} addresses at a time.")));
        }
        let addresses: Vec<Address> = items.iter().filter_map(Item::address).collect();
        let candidates = lists(visit).candidates(list, &addresses).await?;
        let mut allowance = match candidates.contains(&Candidate::Outside) {
            true => Some(Allowance::read(visit, list).await?),
            false => None,
        };
        let (mut plan, mut seen, mut candidates) = (Self::default(), HashSet::new(), candidates.into_iter());
        for item in items {
            let accepted = item.address().and_then(|who| Some((who, candidates.next()?)));
            let accepted = accepted.ok_or_else(|| not_an_address(&item.text)).and_then(|(who, candidate)| {
                let (member, is_outside) = member_of(&who, &item.name, candidate)?;
                if !seen.insert(member.address.key()) {
                    return Err(PageError::invalid(format!("{} is given twice.", member.address)));
                }
                let needs_approval = match allowance.as_mut().filter(|_| is_outside) {
                    Some(allowance) => allowance.take(&who)?,
                    None => false,
                };
                let is_doubtful = is_outside && !who.domain().as_str().contains('.');
                Ok(Accepted { member, is_outside, needs_approval, is_doubtful })
            });
            match accepted {
                Ok(accepted) => plan.accepted.push(accepted),
                Err(error) => plan.refused.push((format::one_line(&item.text, MAX_CHARS), error)),
            }
        }
        Ok((plan, allowance))
    }

    /// Fails if nothing is accepted.
    async fn carry_out(
        self,
        visit: &Visit,
        list: &ListRecord,
        allowance: Option<Allowance>,
    ) -> Result<String, PageError> {
        if let ([], Some((_, error))) = (&self.accepted[..], self.refused.first()) {
            return Err(error.clone());
        }
        let members = |needs_approval: bool| -> Vec<NewMember> {
            let some = self.accepted.iter().filter(|one| one.needs_approval == needs_approval);
            some.map(|one| one.member.clone()).collect()
        };
        let (added, asked) = (members(false), members(true));
        if let Some(allowance) = allowance {
            allowance.spend(visit, list, &asked).await?;
        }
        if !added.is_empty() {
            audit(visit, list, "list.add", added.iter().map(|one| one.address.key()).collect()).await?;
            lists(visit).add_members(list, &visit.user.account, &added).await?;
        }
        Ok(match (&added[..], &asked[..], self.refused.len()) {
            ([only], [], 0) => format!("{} is a member now.", only.address),
            ([], [only], 0) => format!("{} becomes a member once an approver agrees.", only.address),
            (.., refused) => {
                let counts = [
                    ("Members added", added.len()),
                    ("Awaiting approval", asked.len()),
                    ("Not added", refused),
                ];
                let counts = counts.iter().filter(|(_, count)| *count > 0);
                counts.map(|(label, count)| format!("{label}: {count}.")).collect::<Vec<_>>().join(" ")
            }
        })
    }
}

/// Takes the text of the field `add` and of the file.
pub(super) async fn add(visit: &Visit, list: &ListRecord, form: &Fields) -> Result<Outcome, PageError> {
    let (typed, file) = (form.get("add"), form.get("file"));
    let items: Vec<Item> = [typed, file].into_iter().flat_map(pasted::items).collect();
    let (plan, allowance) = Plan::new(visit, list, &items).await?;
    if file.is_empty() && pasted::is_single(typed) && !plan.accepted.iter().any(|one| one.is_doubtful) {
        return plan.carry_out(visit, list, allowance).await.map(Outcome::Done);
    }
    let layout = visit.layout("Check the new members", PATH);
    Ok(Outcome::Shown(render(&Preview { layout, list: list.address.to_string(), path: path_of(list), plan })))
}

/// Adds those that are ticked in the preview, after checking them again. Each is an address, a space and a name.
pub(super) async fn confirm(visit: &Visit, list: &ListRecord, form: &Fields) -> Result<String, PageError> {
    let ticked = form.all("member").map(|value| value.split_once(' ').unwrap_or((value, "")));
    let items: Vec<Item> = ticked.map(|(address, name)| Item::new(address, name)).collect();
    let (plan, allowance) = Plan::new(visit, list, &items).await?;
    plan.carry_out(visit, list, allowance).await
}
