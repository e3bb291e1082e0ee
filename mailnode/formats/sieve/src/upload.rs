//! Checks of a new script for commands that are valid Sieve but cannot succeed here.
//!
//! They are not part of [`compile()`], because the other rules of a script that is already stored must keep working.

use crate::{
    CompileError, Folder, Script, compile,
    error::quoted,
    script::{Command, CommandKind},
};

/// The first levels of other users' folders and of list archives.
const SHARED_NAMESPACES: [&str; 2] = ["#users", "#lists"];

/// Compiles a script that is about to be stored.
///
/// # Errors
/// Those of [`compile()`], an `include :global` that is not optional, and a `fileinto` of a shared folder.
pub fn compile_upload(source: &str) -> Result<Script, CompileError> {
    let script = compile(source)?;
    first_problem(&script.commands, &unsupported).map_or(Ok(script), Err)
}

impl Script {
    /// A warning about the first `fileinto` that neither finds its folder nor creates it.
    pub fn missing_folder(&self, folders: &[Folder]) -> Option<CompileError> {
        first_problem(&self.commands, &|command| {
            let CommandKind::Store(store) = command else { return None };
            let name = store.folder.as_ref()?.constant()?;
            let is_missing =
                !store.create && store.special_use.is_none() && Folder::find(folders, name).is_none();
            is_missing.then(|| {
                format!("you have no folder {}; its mail stays in INBOX until you create it", quoted(name))
            })
        })
    }
}

fn unsupported(command: &CommandKind) -> Option<String> {
    match command {
        CommandKind::Include(include) if include.global && !include.optional => Some(format!(
            "this server has no global scripts; upload {} as your own script and remove :global",
            quoted(&include.name)
        )),
        CommandKind::Store(store) => {
            let name = store.folder.as_ref()?.constant()?;
            SHARED_NAMESPACES.contains(&name.split('/').next()?).then(|| {
                format!(
                    "{} is shared; a script can file mail only into your own folders, so use redirect",
                    quoted(name)
                )
            })
        }
        _ => None,
    }
}

fn first_problem(
    commands: &[Command],
    check: &dyn Fn(&CommandKind) -> Option<String>,
) -> Option<CompileError> {
    commands.iter().find_map(|command| match &command.kind {
        CommandKind::If(branches) => branches.iter().find_map(|branch| first_problem(&branch.block, check)),
        CommandKind::ForEveryPart(block) => first_problem(block, check),
        kind => check(kind).map(|message| CompileError::new(command.line, message)),
    })
}
