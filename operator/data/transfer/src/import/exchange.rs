//! Exchange lists calendars, contacts and tasks as folders, and serves a notice in place of an item that it cannot
//! convert. IMAP marks neither, so both are known by their text.

use quorumail_inventory::{Inventory, Item, Kind};
use quorumail_types::LastingLoss;

use super::identity::field;

/// The reason for the loss of a message that was replaced.
pub(super) const REPLACED: &str = LastingLoss::ReplacedByExchange.text();

/// Replaced items that their finding names.
const SHOWN_ITEMS: usize = 10;

/// The default folders for events, contacts and tasks, in each language.
const NOT_MAIL: [[&str; 3]; 16] = [
    ["Calendar", "Contacts", "Tasks"],
    ["Kalender", "Kontakte", "Aufgaben"],
    ["Calendrier", "Contacts", "Tâches"],
    ["Calendario", "Contactos", "Tareas"],
    ["Calendario", "Contatti", "Attività"],
    ["Calendário", "Contatos", "Tarefas"],
    ["Calendário", "Contactos", "Tarefas"],
    ["Agenda", "Contactpersonen", "Taken"],
    ["Kalender", "Kontakter", "Uppgifter"],
    ["Kalender", "Kontakter", "Oppgaver"],
    ["Kalender", "Kontakter", "Opgaver"],
    ["Kalenteri", "Yhteystiedot", "Tehtävät"],
    ["Kalendarz", "Kontakty", "Zadania"],
    ["Kalendář", "Kontakty", "Úkoly"],
    ["Календарь", "Контакты", "Задачи"],
    ["予定表", "連絡先", "タスク"],
];

/// One loss for all replaced items of a folder, because each deleted appointment or contact is one.
pub(super) fn replaced(folder: &str, labels: &[String]) -> Inventory {
    let mut inventory = Inventory::default();
    if !labels.is_empty() {
        let more = if labels.len() > SHOWN_ITEMS { " and others" } else { "" };
        let name = labels[..labels.len().min(SHOWN_ITEMS)].join(", ") + more;
        inventory.miss(Item::new(Kind::Message, folder, &name).times(labels.len() as u64), REPLACED);
    }
    inventory
}

/// What the names of a folder in IMAP and in Graph have in common. They differ in case, and in how they write a slash.
pub(super) fn folder_key(name: &str) -> String {
    name.to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect()
}

pub(super) fn is_greeting(greeting: &str) -> bool {
    greeting.contains("Microsoft Exchange")
}

/// The top-level folders that hold no mail. Only the mailbox's language counts: `Agenda` is a mail folder in English.
pub(super) fn not_mail(folders: &[&str]) -> &'static [&'static str] {
    // Exchange lists all three. One name alone is a user's own folder, in a mailbox of another language.
    let mut best: (usize, &'static [&'static str]) = (1, &[]);
    for names in &NOT_MAIL {
        let found = names.iter().filter(|name| folders.contains(name)).count();
        if found > best.0 {
            best = (found, names.as_slice());
        }
    }
    best.1
}

/// Whether a header is that of the notice. Its subject may be translated; its sender is a name without an address.
pub(super) fn is_placeholder(header: &str) -> bool {
    let (from, has_id) = (field(header, "From"), !field(header, "Message-ID").is_empty());
    if field(header, "Subject").starts_with("RetrievalusingtheIMAP4protocolfailed") {
        return !has_id || from.contains("MicrosoftExchange");
    }
    !has_id && from.contains("MicrosoftExchangeServer") && !from.contains('@')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_the_mailboxs_language_are_no_mail() {
        let german = ["INBOX", "Agenda", "Tasks", "Kalender", "Kontakte", "Aufgaben"];
        assert_eq!(not_mail(&german), ["Kalender", "Kontakte", "Aufgaben"]);
        assert!(not_mail(&["INBOX", "Work/Calendar"]).is_empty());
        let hungarian = ["INBOX", "Tasks", "Naptár", "Névjegyek", "Feladatok"];
        assert!(not_mail(&hungarian).is_empty());
    }

    #[test]
    fn the_replaced_items_of_a_folder_are_one_loss() {
        let labels: Vec<String> = (1..=30).map(|uid| format!("UID {uid}")).collect();
        let counts = |labels: &[String]| -> Vec<u64> {
            replaced("Deleted Items", labels).findings.iter().map(|loss| loss.count).collect()
        };
        assert_eq!(counts(&labels), [30]);
        assert!(counts(&[]).is_empty());
    }

    #[test]
    fn a_notice_is_told_apart_from_mail_about_one() {
        let subject =
            "Subject: Retrieval using the IMAP4 protocol failed for the following\r\n message: 4\r\n";
        assert!(is_placeholder(&format!("From: Microsoft Exchange Server 2010\r\n{subject}")));
        assert!(is_placeholder("From: Microsoft Exchange Server\r\nSubject: Fehler\r\n"));
        assert!(!is_placeholder(&format!("From: ann@example.net\r\nMessage-ID: <1@a>\r\n{subject}")));
    }
}
