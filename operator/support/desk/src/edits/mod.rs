//! Edits of resources by staff (docs/how-to/edit-accounts.md).
//!
//! A [`Form`] is a table of [`Field`]s. An [`Editor`] applies it to the object as it is at that moment, with a
//! conditional write, so the platform validates it and no concurrent change is lost. What Git or a directory owns is
//! not written, but returned in the [`Outcome`].

mod editor;
mod entries;
mod field;
mod forms;
pub mod joiner;
pub mod leaver;
pub mod memberships;
pub mod mover;
mod new_domain;
mod save;
mod target;

pub(crate) use self::entries::put_entry;
pub use self::{
    editor::{Editor, Outcome},
    entries::Entry,
    field::{Field, Input, Typed, quota},
    forms::{FORMS, Form},
    new_domain::NEW_DOMAIN,
    target::{Kind, Target},
};
