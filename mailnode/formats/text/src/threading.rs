//! Arranges messages in threads, by the two algorithms of RFC 5256 3. Nothing here recurses: a thread may be as deep
//! as its folder is large.

use std::collections::HashMap;

use quorumail_message::mime;

/// References of one message that are used: the first, and the latest.
const MAX_REFERENCES: usize = 100;
/// Steps that the searches for loops may take together. Real mail needs few; beyond them, a link that might close a
/// loop is not made.
const LOOP_CHECK_STEPS: u64 = 20_000_000;

/// The ids by which a message refers to itself and to its ancestors, hashed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Links {
    /// Of Message-ID.
    pub id: Option<u64>,
    /// Of References, oldest first; without any, the first of In-Reply-To.
    pub references: Vec<u64>,
}

impl Links {
    /// Reads them from a message's header.
    pub fn of_header(header: &[u8]) -> Self {
        let ids = |name| mime::field(header, name).map(|value| hashed_ids(&value)).unwrap_or_default();
        let mut references = ids("References");
        if references.is_empty() {
            references.extend(ids("In-Reply-To").first());
        }
        if references.len() > MAX_REFERENCES {
            references.drain(1..=references.len() - MAX_REFERENCES);
        }
        Self { id: ids("Message-ID").first().copied(), references }
    }
}

/// The valid ids in a field, compared without quotes and white space.
fn hashed_ids(value: &[u8]) -> Vec<u64> {
    let hash = |text: &[u8]| {
        let id = &text[..text.iter().position(|byte| *byte == b'>')?];
        let id: Vec<u8> =
            id.iter().copied().filter(|byte| *byte != b'"' && !byte.is_ascii_whitespace()).collect();
        let hash = blake3::hash(&id);
        hash.as_bytes().first_chunk().filter(|_| id.contains(&b'@')).map(|start| u64::from_le_bytes(*start))
    };
    value.split(|byte| *byte == b'<').skip(1).filter_map(hash).collect()
}

/// What threading needs to know of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Post {
    /// Its place among other messages.
    pub links: Links,
    /// When it was sent, in seconds.
    pub sent: i64,
    /// The [sort key](crate::sort_key) of its base subject.
    pub subject: Box<[u8]>,
    /// Whether its subject marks it as a reply or a forward.
    pub is_reply: bool,
}

/// Threads. The nodes below the number of posts are those posts; the others stand for missing parents.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Forest {
    /// The first node of each thread, oldest first.
    pub roots: Vec<usize>,
    /// The replies to each node, oldest first.
    pub children: Vec<Vec<usize>>,
}

impl Forest {
    /// ORDEREDSUBJECT: the oldest post with a subject is the parent of all others that have it.
    pub fn by_subject(posts: &[Post]) -> Self {
        let mut forest = Self { roots: Vec::new(), children: vec![Vec::new(); posts.len()] };
        let mut oldest_first: Vec<usize> = (0..posts.len()).collect();
        oldest_first.sort_by_key(|post| posts[*post].sent);
        let mut roots: HashMap<&[u8], usize> = HashMap::new();
        for post in oldest_first {
            match *roots.entry(&posts[post].subject).or_insert(post) {
                root if root == post => forest.roots.push(post),
                root => forest.children[root].push(post),
            }
        }
        forest
    }

    /// REFERENCES: by the ids that posts refer to, then by subject.
    pub fn by_references(posts: &[Post]) -> Self {
        let mut forest = Self::pruned(Ancestry::of(posts).parents, posts.len());
        forest.sort(posts);
        forest.join_subjects(posts);
        forest.sort(posts);
        forest
    }

    /// Step 3: leaves out missing messages, except those that hold several threads together.
    fn pruned(mut parents: Vec<Option<usize>>, posts: usize) -> Self {
        let mut forest = Self { roots: Vec::new(), children: vec![Vec::new(); parents.len()] };
        let mut skipped = Vec::new();
        for post in 0..posts {
            let Some(mut parent) = parents[post] else {
                forest.roots.push(post);
                continue;
            };
            while let Some(above) = parents[parent].filter(|_| parent >= posts) {
                skipped.push(parent);
                parent = above;
            }
            for node in skipped.drain(..) {
                parents[node] = Some(parent);
            }
            forest.children[parent].push(post);
        }
        for (missing, children) in forest.children.iter_mut().enumerate().skip(posts) {
            if children.len() > 1 {
                forest.roots.push(missing);
            } else {
                forest.roots.append(children);
            }
        }
        forest
    }

    /// Steps 4 and 6.
    fn sort(&mut self, posts: &[Post]) {
        for siblings in &mut self.children {
            siblings.sort_unstable_by_key(|post| (posts[*post].sent, *post));
        }
        let mut roots = std::mem::take(&mut self.roots);
        roots.sort_by_cached_key(|root| {
            let post = self.first_post(*root, posts);
            (posts[post].sent, post)
        });
        self.roots = roots;
    }

    fn first_post(&self, root: usize, posts: &[Post]) -> usize {
        if root < posts.len() { root } else { self.children[root][0] }
    }

    /// Step 5: joins the threads that have the same subject.
    fn join_subjects(&mut self, posts: &[Post]) {
        let is_missing = |node: usize| node >= posts.len();
        let is_reply = |node: usize| posts.get(node).is_some_and(|post| post.is_reply);
        let subject = |root: &usize| (*root, &*posts[self.first_post(*root, posts)].subject);
        let (untitled, titled): (Vec<_>, Vec<_>) =
            self.roots.iter().map(subject).partition(|(_, subject)| subject.is_empty());
        // For each subject, the thread that the others join, and the node that heads it by now.
        let mut threads: HashMap<&[u8], (usize, usize)> = HashMap::new();
        for &(root, subject) in &titled {
            let thread = threads.entry(subject).or_insert((root, root));
            if !is_missing(thread.0) && (is_missing(root) || (is_reply(thread.0) && !is_reply(root))) {
                *thread = (root, root);
            }
        }
        for (root, subject) in titled {
            let Some((_, head)) = threads.get_mut(subject).filter(|thread| thread.0 != root) else {
                continue;
            };
            if is_missing(root) {
                let children = std::mem::take(&mut self.children[root]);
                self.children[*head].extend(children);
            } else if is_missing(*head) || (is_reply(root) && !is_reply(*head)) {
                self.children[*head].push(root);
            } else {
                self.children.push(vec![*head, root]);
                *head = self.children.len() - 1;
            }
        }
        let heads = threads.into_values().map(|(_, head)| head);
        self.roots = untitled.into_iter().map(|(root, _)| root).chain(heads).collect();
    }
}

/// Step 1: the parent of each post, and of each message that is only referred to.
struct Ancestry {
    parents: Vec<Option<usize>>,
    /// Whether a node ever had a child. Only then can a link to its parent close a loop.
    is_parent: Vec<bool>,
    steps_left: u64,
}

impl Ancestry {
    fn of(posts: &[Post]) -> Self {
        let mut nodes = HashMap::with_capacity(posts.len());
        for (node, post) in posts.iter().enumerate() {
            // Of several posts with one id, the first has it.
            if let Some(id) = post.links.id {
                nodes.entry(id).or_insert(node);
            }
        }
        let (parents, is_parent) = (vec![None; posts.len()], vec![false; posts.len()]);
        let mut ancestry = Self { parents, is_parent, steps_left: LOOP_CHECK_STEPS };
        for (node, post) in posts.iter().enumerate() {
            let mut previous = None;
            for id in &post.links.references {
                let ancestor = *nodes.entry(*id).or_insert_with(|| ancestry.add_missing());
                if ancestry.parents[ancestor].is_none() {
                    ancestry.link(ancestor, previous);
                }
                previous = Some(ancestor);
            }
            // A post knows its parent better than its descendants do.
            ancestry.link(node, previous);
        }
        ancestry
    }

    fn add_missing(&mut self) -> usize {
        self.parents.push(None);
        self.is_parent.push(false);
        self.parents.len() - 1
    }

    /// Sets the parent of a node, or none if that would close a loop.
    fn link(&mut self, node: usize, parent: Option<usize>) {
        if self.parents[node] == parent {
            return;
        }
        let parent = parent.filter(|parent| !self.may_descend_from(*parent, node));
        self.parents[node] = parent;
        if let Some(parent) = parent {
            self.is_parent[parent] = true;
        }
    }

    fn may_descend_from(&mut self, mut node: usize, ancestor: usize) -> bool {
        while node != ancestor {
            let Some(parent) = self.parents[node].filter(|_| self.is_parent[ancestor]) else { return false };
            let Some(left) = self.steps_left.checked_sub(1) else { break };
            (node, self.steps_left) = (parent, left);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn post(id: u64, references: &[u64], subject: &str) -> Post {
        let links = Links { id: Some(id), references: references.to_vec() };
        let base = subject.trim_start_matches("Re: ");
        Post { links, sent: 0, subject: base.as_bytes().into(), is_reply: base != subject }
    }

    #[test]
    fn ids_are_compared_without_quotes_and_in_reply_to_stands_in_for_references() {
        let parent = Links::of_header(b"Message-ID: <\"a.1\"@example.org>\r\n\r\n");
        let reply =
            Links::of_header(b"References: <none>\r\nIn-Reply-To: you <a.1@example.org> <b@c>\r\n\r\n");
        assert_eq!(reply, Links { id: None, references: vec![parent.id.unwrap()] });
    }

    #[test]
    fn a_missing_parent_holds_its_replies_together_and_a_subject_joins_a_reply_without_references() {
        let posts =
            [post(1, &[9, 8], "Re: a"), post(2, &[9], "Re: a"), post(3, &[], "Re: b"), post(4, &[7], "b")];
        let forest = Forest::by_references(&posts);
        assert_eq!(forest.roots, [4, 3]);
        assert_eq!((&forest.children[4], &forest.children[3]), (&vec![0, 1], &vec![2]));
    }

    #[test]
    fn a_thread_may_be_very_deep() {
        let posts: Vec<Post> = (1..=100_000).map(|id| post(id, &[id - 1], "a")).collect();
        let forest = Forest::by_references(&posts);
        assert_eq!((forest.roots, &forest.children[99_998]), (vec![0], &vec![99_999]));
    }

    proptest! {
        #[test]
        fn each_post_is_in_one_thread_whatever_it_refers_to(
            drawn in prop::collection::vec((0..12u64, prop::collection::vec(0..12u64, 0..4), "(Re: )?[ab]?"), 0..16)
        ) {
            let posts: Vec<Post> = drawn.iter().map(|(id, references, subject)| post(*id, references, subject)).collect();
            for forest in [Forest::by_references(&posts), Forest::by_subject(&posts)] {
                let (mut open, mut seen) = (forest.roots, Vec::new());
                while let Some(node) = open.pop() {
                    prop_assert!(node < posts.len() || forest.children[node].len() > 1);
                    seen.extend((node < posts.len()).then_some(node));
                    open.extend(&forest.children[node]);
                }
                seen.sort_unstable();
                prop_assert_eq!(seen, (0..posts.len()).collect::<Vec<_>>());
            }
        }
    }
}
