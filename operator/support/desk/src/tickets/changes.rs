//! Changes of a ticket's fields. Each names the value that it replaces, so that two agents who edit a ticket at the same
//! time do not undo each other's work.

use super::{
    MAX_SUBJECT_CHARS, State, Ticket, clock,
    input::{self, invalid},
};
use crate::{Desk, DeskError};

/// A field that staff can change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Field {
    /// An Agent or Admin, or empty.
    Owner,
    /// `open` or `waiting`.
    State,
    /// A [`Priority`](super::Priority).
    Priority,
    /// One of the desk's categories, or empty.
    Category,
    /// One of the desk's tiers. The deadlines are recalculated from the time of receipt.
    Tier,
    /// The subject.
    Subject,
    /// The address that replies go to.
    Requester,
}

impl Field {
    /// Every field.
    pub const ALL: [Self; 7] = [
        Self::Owner,
        Self::State,
        Self::Priority,
        Self::Category,
        Self::Tier,
        Self::Subject,
        Self::Requester,
    ];

    /// Its name in forms and messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::State => "state",
            Self::Priority => "priority",
            Self::Category => "category",
            Self::Tier => "tier",
            Self::Subject => "subject",
            Self::Requester => "requester",
        }
    }

    /// Its value in a ticket.
    pub fn of(self, ticket: &Ticket) -> &str {
        match self {
            Self::Owner => &ticket.owner,
            Self::State => ticket.state.as_str(),
            Self::Priority => ticket.priority.as_str(),
            Self::Category => &ticket.category,
            Self::Tier => &ticket.tier,
            Self::Subject => &ticket.subject,
            Self::Requester => &ticket.requester,
        }
    }
}

/// A new value for a field.
#[derive(Debug, Clone)]
pub struct Change {
    /// The field.
    pub field: Field,
    /// The value that the actor saw; `None` replaces any value.
    pub from: Option<String>,
    /// The new value.
    pub to: String,
}

/// Applies the changes and describes those that had an effect.
pub(super) fn apply(desk: &Desk, ticket: &mut Ticket, changes: &[Change]) -> Result<String, DeskError> {
    let shown = |value: &str| if value.is_empty() { "none".to_owned() } else { format!("\"{value}\"") };
    let mut sentences = Vec::new();
    for Change { field, from, to } in changes {
        let (name, current) = (field.as_str(), field.of(ticket).to_owned());
        if from.as_ref() == Some(to) || current == *to {
            continue;
        }
        if from.as_ref().is_some_and(|from| *from != current) {
            let current = shown(&current);
            return invalid(format!(
                "The {name} has just been changed to {current}. Save again to replace it."
            ));
        }
        set(desk, ticket, *field, to)?;
        if field.of(ticket) != current {
            sentences.push(format!(
                "Changed the {name} from {} to {}.",
                shown(&current),
                shown(field.of(ticket))
            ));
        }
    }
    Ok(sentences.join(" "))
}

fn set(desk: &Desk, ticket: &mut Ticket, field: Field, value: &str) -> Result<(), DeskError> {
    match field {
        Field::Owner => ticket.owner = input::owner(desk, value)?,
        Field::State => match value.parse() {
            _ if !ticket.is_active() => return invalid("This ticket is closed. Reopen it first."),
            Ok(state @ (State::Open | State::Waiting)) => ticket.state = state,
            _ => return invalid("The state can be set to open or waiting."),
        },
        Field::Priority => ticket.priority = value.parse()?,
        Field::Category => ticket.category = input::category(desk, value)?,
        Field::Tier => {
            let tiers = clock::tiers(desk.spec());
            let Some(tier) = tiers.iter().find(|tier| tier.name.eq_ignore_ascii_case(value)) else {
                let names: Vec<&str> = tiers.iter().map(|tier| tier.name.as_str()).collect();
                return invalid(format!("The tier must be one of: {}.", names.join(", ")));
            };
            ticket.tier = tier.name.clone();
            (ticket.response_due, ticket.resolution_due) =
                clock::deadlines(&desk.spec().business_hours, tier, ticket.received_at);
        }
        Field::Subject => {
            ticket.subject =
                input::required(input::line("subject", value, MAX_SUBJECT_CHARS)?, "Enter a subject.")?;
        }
        Field::Requester => {
            let requester = input::requester(desk, value)?;
            if requester != ticket.requester {
                // Links that went to the previous address stop working.
                (ticket.requester, ticket.pending_offer, ticket.pending_rating) = (requester, None, None);
            }
        }
    }
    Ok(())
}
