//! Notices for Microsoft Teams, whose webhooks accept only Adaptive Cards.

use serde_json::{Value, json};
use url::Url;

/// Where Teams workflows and connectors have their webhooks.
const HOSTS: [&str; 4] =
    [".logic.azure.com", ".logic.azure.us", ".api.powerplatform.com", ".webhook.office.com"];

/// The request body; `None` unless the webhook is one of Teams.
pub(super) fn card(url: &str, title: &str, text: &str) -> Option<Value> {
    let url = Url::parse(url.trim()).ok()?;
    url.host_str().filter(|host| HOSTS.iter().any(|suffix| host.ends_with(suffix)))?;
    // Unlike a TextBlock, a TextRun is not read as Markdown.
    let block = |text: &str, weight: &str| {
        let run = json!({"type": "TextRun", "text": text, "weight": weight});
        json!({"type": "RichTextBlock", "inlines": [run]})
    };
    let mut body = vec![block(title, "Bolder")];
    body.extend(text.lines().filter(|line| !line.is_empty()).map(|line| block(line, "Default")));
    let card = json!({"type": "AdaptiveCard", "version": "1.2", "body": body});
    let attachment = json!({"contentType": "application/vnd.microsoft.card.adaptive", "content": card});
    Some(json!({"type": "message", "attachments": [attachment]}))
}

#[cfg(test)]
mod tests {
    use super::card;

    #[test]
    fn only_teams_gets_a_card() {
        let sent =
            card("https://x.westeurope.logic.azure.com:443/workflows/1\n", "Down", "a\n\n[b](c)").unwrap();
        assert_eq!(sent["attachments"][0]["content"]["body"][2]["inlines"][0]["text"], "[b](c)");
        assert_eq!(card("https://chat.example.org/x.logic.azure.com", "Down", ""), None);
    }
}
