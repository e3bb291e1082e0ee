//! The navigation of a site. The template `pages/section.html` renders the variable `section`.

/// A heading, and the label and path of each entry.
pub type Entries = (&'static str, &'static [(&'static str, &'static str)]);

/// A group of links.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Section {
    /// May be empty.
    pub heading: &'static str,
    /// The label and the path of each link, and whether it leads to the current page.
    pub links: Vec<(&'static str, &'static str, bool)>,
}

/// The sections that have visible entries. Both functions take an entry's path.
pub fn sections(
    menu: &[Entries],
    is_visible: impl Fn(&str) -> bool,
    is_current: impl Fn(&str) -> bool,
) -> Vec<Section> {
    let section = |&(heading, entries): &Entries| {
        let visible = entries.iter().filter(|(_, path)| is_visible(path));
        Section { heading, links: visible.map(|&(label, path)| (label, path, is_current(path))).collect() }
    };
    menu.iter().map(section).filter(|section| !section.links.is_empty()).collect()
}
