//! What waits for a moderator: held posts and subscription requests.

use std::collections::HashSet;

use askama::Template;
use axum::extract::Path;
use quorumail_access::groups::CommandFailure;
use quorumail_lists::Decision;
use quorumail_locale::translate;
use quorumail_message::Address;
use quorumail_store::{ListPost, ListRecord, ListRole, PostState, QueueId, Refusal};
use quorumail_text::Preview;

use super::{PATH, audit, lists, open, path_of, require};
use crate::portal::{Layout, PageError, PageResult, Visit, format, render};

/// Subscription requests that a page shows. The next ones follow as these are decided.
const MAX_REQUESTS: usize = 100;
/// Characters of an author or a subject.
const MAX_CHARS: usize = 320;
/// As in the form.
const MAX_REASON_CHARS: usize = 1000;
const SENDER_BANNED: &str = "The sender is banned, so this cannot be approved.";

pub(super) struct Waiting {
    /// Oldest first.
    pub(super) posts: Vec<HeldPost>,
    pub(super) asking: Vec<Address>,
    /// Requests beyond those in `asking`.
    pub(super) more: usize,
}

pub(super) struct HeldPost {
    pub(super) id: String,
    pub(super) author: String,
    pub(super) subject: String,
    pub(super) arrived: String,
    pub(super) reason: String,
}

#[derive(Template)]
#[template(path = "self_service/held_post.html")]
struct Page {
    layout: Layout,
    /// The list's page.
    here: String,
    post: HeldPost,
    preview: Preview,
    /// The author, if the user may allow or ban senders.
    sender: Option<Address>,
}

impl Waiting {
    pub(super) async fn read(
        visit: &Visit,
        list: &ListRecord,
        mut asking: Vec<Address>,
    ) -> Result<Self, PageError> {
        let mut posts = lists(visit).posts(list).await?;
        posts.sort_by_key(|post| post.arrived);
        let more = asking.len().saturating_sub(MAX_REQUESTS);
        asking.truncate(MAX_REQUESTS);
        let banned = banned_authors(visit, list, &posts).await?;
        let shown = |post: &ListPost| {
            let mut held = HeldPost::of(post)?;
            if banned.contains(&post.author) {
                held.reason = SENDER_BANNED.to_owned();
            }
            Some(held)
        };
        Ok(Self { posts: posts.iter().filter_map(shown).collect(), asking, more })
    }
}

impl HeldPost {
    /// `None` for a post that is being distributed.
    fn of(post: &ListPost) -> Option<Self> {
        let PostState::Held(reason) = &post.state else { return None };
        let locale = crate::locale::current();
        let shown = |text: &str, missing: String| match format::one_line(text, MAX_CHARS) {
            line if line.is_empty() => missing,
            line => line,
        };
        Some(Self {
            id: post.id.to_string(),
            author: shown(&post.author, translate!(locale, "(no sender)")),
            subject: shown(&post.subject, translate!(locale, "(no subject)")),
            arrived: format::time(post.arrived),
            reason: format::sentence(reason),
        })
    }
}

/// The authors of these posts who have been banned since their posts were held.
async fn banned_authors(
    visit: &Visit,
    list: &ListRecord,
    posts: &[ListPost],
) -> Result<HashSet<String>, PageError> {
    let authors: Vec<Address> = posts.iter().filter_map(|post| post.author.parse().ok()).collect();
    let banned = lists(visit).banned(list, &authors).await?;
    let is_banned = |author: &&String| author.parse().is_ok_and(|who: Address| banned.contains(&&who));
    Ok(posts.iter().map(|post| &post.author).filter(is_banned).cloned().collect())
}

fn gone() -> PageError {
    PageError::not_found("This no longer waits. Another moderator may have decided on it.")
}

pub(crate) async fn held_post(visit: Visit, Path((list, post)): Path<(String, String)>) -> PageResult {
    let own = open(&visit, &list).await?;
    require(own.role >= ListRole::Moderator)?;
    let id = post.parse::<QueueId>().map_err(|_| gone())?;
    let (post, body) = lists(&visit).post_body(&own.list, id).await?.ok_or_else(gone)?;
    Ok(render(&Page {
        layout: visit.layout("Held post", PATH),
        here: path_of(&own.list),
        sender: post.author.parse().ok().filter(|_| own.role == ListRole::Owner),
        post: HeldPost::of(&post).ok_or_else(gone)?,
        preview: Preview::of(&body, body.len() as u64),
    }))
}

/// Admits or refuses the subscription request of the address `subject`.
pub(super) async fn answer(
    visit: &Visit,
    list: &ListRecord,
    admits: bool,
    subject: &str,
) -> Result<String, PageError> {
    let who = subject.parse::<Address>().map_err(|_| gone())?;
    if !lists(visit).roster(list).await?.asking.contains(&who) {
        return Err(gone());
    }
    audit(visit, list, if admits { "list.admit" } else { "list.refuse" }, vec![who.key()]).await?;
    lists(visit).answer_request(list, &visit.user.account, &who, admits).await?;
    Ok(if admits { format!("{who} is a member now.") } else { "The request is refused.".to_owned() })
}

/// Decides on the posts with these ids, oldest first. Those that no longer wait are skipped.
pub(super) async fn decide(
    visit: &Visit,
    list: &ListRecord,
    decision: &str,
    ids: &[&str],
    reason: &str,
) -> Result<String, PageError> {
    let (decision, action, of_one, of_several) = match decision {
        _ if ids.is_empty() => return Err(PageError::invalid("Nothing was selected.")),
        "approve" => {
            (Some(Decision::Approve), "list.approve", "The post goes to the members.", "Posts approved")
        }
        "reject" => (Some(Decision::Refuse), "list.reject", "The post is rejected.", "Posts rejected"),
        "discard" => (None, "list.discard", "The post is discarded.", "Posts discarded"),
        _ => return Err(PageError::invalid("Nothing was selected.")),
    };
    if reason.chars().filter(|c| *c != '\r').count() > MAX_REASON_CHARS {
        return Err(PageError::invalid(format!("A reason can have at most {MAX_REASON_CHARS} characters.")));
    }
    let ids: HashSet<QueueId> = ids.iter().filter_map(|id| id.parse().ok()).collect();
    let mut posts = lists(visit).posts(list).await?;
    posts.retain(|post| matches!(post.state, PostState::Held(_)) && ids.contains(&post.id));
    posts.sort_by_key(|post| post.arrived);
    if posts.is_empty() {
        return Err(gone());
    }
    let waiting = posts.len();
    if decision == Some(Decision::Approve) {
        let banned = banned_authors(visit, list, &posts).await?;
        posts.retain(|post| !banned.contains(&post.author));
    }
    let kept = waiting - posts.len();
    if posts.is_empty() {
        return Err(PageError::invalid(SENDER_BANNED));
    }
    audit(
        visit,
        list,
        action,
        posts.iter().map(|post| format!("post {} from {}", post.id, post.author)).collect(),
    )
    .await?;
    let mut decided = 0;
    for post in &posts {
        let result = match decision {
            Some(decision) => lists(visit).decide_with_reason(list, post.id, decision, reason).await,
            None => lists(visit).discard(list, post.id).await,
        };
        match result {
            Ok(()) => decided += 1,
            Err(CommandFailure::Refused(Refusal::NotFound(_))) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    let done = match (decided, ids.len() - kept - decided) {
        (0, _) => return Err(gone()),
        (1, 0) => of_one.to_owned(),
        (_, 0) => format!("{of_several}: {decided}."),
        (_, skipped) => format!("{of_several}: {decided}. No longer held: {skipped}."),
    };
    Ok(if kept == 0 { done } else { format!("{done} Still held, because the sender is banned: {kept}.") })
}
