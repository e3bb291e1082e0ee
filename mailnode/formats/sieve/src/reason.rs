//! The reason of a rejection in an SMTP reply, which must be ASCII. RFC 5429 2.1.1.

/// Spells Latin text in ASCII, and omits symbols. The result is empty if a letter has no such spelling.
pub fn ascii_reason(reason: &str) -> String {
    let mut ascii = String::new();
    for c in reason.chars() {
        if c.is_ascii() {
            ascii.push(c);
            continue;
        }
        let mut spelled = match spelling(c.to_lowercase().next().unwrap_or(c)) {
            Some(spelled) => spelled.to_owned(),
            None => quorumail_text::fold(&c.to_string()).chars().filter(char::is_ascii).collect(),
        };
        match spelled.get_mut(..1) {
            None if c.is_alphanumeric() => return String::new(),
            Some(first) if c.is_uppercase() => first.make_ascii_uppercase(),
            _ => {}
        }
        ascii.push_str(&spelled);
    }
    ascii
}

/// For characters that need more than the removal of accents.
fn spelling(c: char) -> Option<&'static str> {
    Some(match c {
        'ä' | 'æ' => "ae",
        'ö' | 'ø' | 'œ' => "oe",
        'ü' => "ue",
        'đ' | 'ð' => "d",
        'ł' => "l",
        'þ' => "th",
        '€' => "EUR",
        '–' | '—' => "-",
        '‘' | '’' => "'",
        '“' | '”' | '„' | '«' | '»' => "\"",
        _ => return None,
    })
}
