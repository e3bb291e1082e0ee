//! The extensions that wait for a format level, because the nodes of an earlier one cannot compile them. Such a node
//! would keep a user's mail unfiltered, and defer all mail of a rule.

use crate::{
    CompileError,
    error::quoted,
    syntax::{self, Node},
};

/// Each with its first level. Those that are missing here are available wherever scripts are.
const FIRST_LEVELS: [(&str, u32); 4] = [("extracttext", 7), ("foreverypart", 7), ("ihave", 7), ("mime", 7)];

/// Checks that a script or rule may be stored in a cluster at this format level. It does not check that it is valid.
///
/// # Errors
/// The first `require` of an extension that needs a higher level.
pub fn check_level(source: &str, level: u32) -> Result<(), CompileError> {
    let waiting: Vec<_> = FIRST_LEVELS.iter().filter(|(_, first)| level < *first).collect();
    if waiting.is_empty() {
        return Ok(());
    }
    let error = |node: &Node| {
        let (name, first) = waiting.iter().find(|(name, _)| node.requires(name))?;
        let message =
            format!("the extension {} needs format level {first}; finish the upgrade", quoted(name));
        Some(CompileError::new(node.line, message))
    };
    syntax::parse(source).unwrap_or_default().iter().find_map(error).map_or(Ok(()), Err)
}
