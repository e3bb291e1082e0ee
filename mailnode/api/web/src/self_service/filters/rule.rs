//! The rules of the filter editor. Their JSON form is stored in users' scripts: add fields only with a default.

use serde::{Deserialize, Serialize};

use crate::{locale::translate, self_service::forms::folder_label};

/// Rules of one mailbox.
pub(super) const MAX_RULES: usize = 100;
/// Conditions of one rule.
pub(super) const MAX_CONDITIONS: usize = 10;
/// Characters of a rule's name and of a condition's value.
pub(super) const MAX_TEXT_CHARS: usize = 200;

/// What to do with mail that meets some conditions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Rule {
    /// Random, so that a form names the same rule after others were moved or deleted.
    pub(super) id: u32,
    pub(super) name: String,
    pub(super) enabled: bool,
    /// Whether one condition is enough.
    pub(super) any: bool,
    /// At least one.
    pub(super) conditions: Vec<Condition>,
    /// Where the message is filed; empty: it stays in the INBOX.
    pub(super) folder: String,
    pub(super) mark_read: bool,
    pub(super) flag: bool,
    /// Who gets a copy; may be empty.
    pub(super) forward_to: String,
    /// Whether later rules are skipped.
    pub(super) stop: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Condition {
    pub(super) part: Part,
    pub(super) test: Test,
    pub(super) value: String,
}

/// What a condition examines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Part {
    #[default]
    From,
    To,
    Subject,
    Body,
    List,
    Size,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Test {
    #[default]
    Contains,
    Lacks,
    Is,
    IsNot,
    StartsWith,
    EndsWith,
    Over,
    Under,
}

impl Part {
    pub(super) const ALL: [Self; 6] =
        [Self::From, Self::To, Self::Subject, Self::Body, Self::List, Self::Size];

    /// Also its value in the form.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::From => "From",
            Self::To => "To or Cc",
            Self::Subject => "Subject",
            Self::Body => "Text",
            Self::List => "Mailing list",
            Self::Size => "Size in KiB",
        }
    }
}

impl Test {
    pub(super) const ALL: [Self; 8] = [
        Self::Contains,
        Self::Lacks,
        Self::Is,
        Self::IsNot,
        Self::StartsWith,
        Self::EndsWith,
        Self::Over,
        Self::Under,
    ];

    /// Also its value in the form.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Contains => "contains",
            Self::Lacks => "does not contain",
            Self::Is => "is",
            Self::IsNot => "is not",
            Self::StartsWith => "starts with",
            Self::EndsWith => "ends with",
            Self::Over => "is more than",
            Self::Under => "is less than",
        }
    }
}

impl Condition {
    fn check(&self) -> Result<(), &'static str> {
        let (compares_size, is_search) = (
            matches!(self.test, Test::Over | Test::Under),
            matches!(self.test, Test::Contains | Test::Lacks),
        );
        match self.part {
            Part::Size if !compares_size => {
                Err("Compare the size with \"is more than\" or \"is less than\".")
            }
            Part::Size if self.value.parse::<u32>().is_err() => {
                Err("Enter the size as a whole number, such as 5000.")
            }
            Part::Size => Ok(()),
            _ if compares_size => Err("Only the size can be more or less than a value."),
            Part::Body | Part::List if !is_search => {
                Err("Compare the text or the mailing list with \"contains\" or \"does not contain\".")
            }
            _ => Ok(()),
        }
    }
}

impl Rule {
    /// Returns what the user has to correct.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut texts = self.conditions.iter().map(|condition| &condition.value).chain([&self.name]);
        if self.name.is_empty() {
            Err("Give the rule a name.".to_owned())
        } else if self.conditions.is_empty() {
            Err("Enter a value for at least one condition.".to_owned())
        } else if self.conditions.len() > MAX_CONDITIONS {
            Err(format!("A rule may have at most {MAX_CONDITIONS} conditions."))
        } else if texts.any(|text| text.chars().count() > MAX_TEXT_CHARS) {
            Err(format!("The name and each value may have at most {MAX_TEXT_CHARS} characters."))
        } else if self.actions().is_empty() {
            Err("Choose at least one action.".to_owned())
        } else {
            self.conditions.iter().try_for_each(Condition::check).map_err(str::to_owned)
        }
    }

    fn actions(&self) -> Vec<String> {
        let actions = [
            (!self.folder.is_empty(), format!("move it to {}", folder_label(&self.folder))),
            (self.mark_read, "mark it as read".to_owned()),
            (self.flag, "flag it".to_owned()),
            (!self.forward_to.is_empty(), format!("forward a copy to {}", self.forward_to)),
            (self.stop, "skip later rules".to_owned()),
        ];
        actions.into_iter().filter_map(|(applies, text)| applies.then(|| translate(&text))).collect()
    }

    /// The rule as a sentence.
    pub(super) fn describe(&self) -> String {
        let condition = |Condition { part, test, value }: &Condition| {
            format!("{} {} \"{value}\"", translate(part.label()), translate(test.label()))
        };
        let conditions: Vec<String> = self.conditions.iter().map(condition).collect();
        format!(
            "{} {}: {}.",
            translate("If"),
            conditions.join(&format!(" {} ", translate(if self.any { "or" } else { "and" }))),
            self.actions().join(", ")
        )
    }
}
