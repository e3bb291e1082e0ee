//! The `tag=value; ...` lists of DKIM signatures, DKIM keys and DMARC records. RFC 6376 3.2.

/// A parsed tag list. Parts without `=` are ignored.
pub(crate) struct Tags<'a>(Vec<(&'a str, &'a str)>);

impl<'a> Tags<'a> {
    pub(crate) fn parse(text: &'a str) -> Self {
        let tags = text.split(';').filter_map(|tag| tag.split_once('='));
        Self(tags.map(|(name, value)| (name.trim(), value.trim())).collect())
    }

    /// The value of the first tag of this name.
    pub(crate) fn get(&self, name: &str) -> Option<&'a str> {
        self.0.iter().find(|(tag, _)| tag.eq_ignore_ascii_case(name)).map(|(_, value)| *value)
    }

    /// Whether the colon-separated tag contains one of `wanted`; `None` without the tag.
    pub(crate) fn lists(&self, name: &str, wanted: &[&str]) -> Option<bool> {
        let is_wanted = |item: &str| wanted.iter().any(|wanted| item.trim().eq_ignore_ascii_case(wanted));
        self.get(name).map(|list| list.split(':').any(is_wanted))
    }

    /// RFC 6376 3.2: a tag that occurs twice makes the whole list invalid.
    pub(crate) fn has_duplicates(&self) -> bool {
        let mut names = std::collections::HashSet::new();
        !self.0.iter().all(|(name, _)| names.insert(*name))
    }
}
