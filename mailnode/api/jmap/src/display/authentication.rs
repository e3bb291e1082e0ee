//! Reads back the results of sender authentication that this cluster put into a message. RFC 8601.

use quorumail_authentication::suspect;
use quorumail_message::{headers, mime};

/// Whether a message comes from the domain of its From address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Authentication {
    Passed,
    Failed,
    /// Not checked, or the domain publishes nothing to check against.
    Unknown,
}

/// RFC 8601 5: only fields with our own name count, because the pipeline removes those that a sender supplies.
fn own_results(message: &[u8], hostname: &str) -> String {
    let own = headers::fields(message).filter(|field| field.is("Authentication-Results")).find_map(|field| {
        let value = String::from_utf8_lossy(&mime::value(field.raw)).into_owned();
        let (id, results) = value.split_once(';')?;
        id.trim().eq_ignore_ascii_case(hostname).then(|| results.to_owned())
    });
    // Quoted strings hold text that the sender chose, such as the HELO name.
    own.unwrap_or_default().split('"').step_by(2).collect()
}

/// Whether a domain whose DKIM signature passed has signed all these fields.
pub(super) fn are_signed(message: &[u8], hostname: &str, names: &[&str]) -> bool {
    let results = own_results(message, hostname).to_ascii_lowercase();
    let passed: Vec<&str> = results
        .split(';')
        .filter(|result| result.trim_start().starts_with("dkim=pass"))
        .flat_map(str::split_whitespace)
        .filter_map(|word| {
            word.strip_prefix("header.d=").or_else(|| word.strip_prefix("header.i=")?.rsplit('@').next())
        })
        .collect();
    headers::fields(message).filter(|field| field.is("DKIM-Signature")).any(|field| {
        let tags =
            String::from_utf8_lossy(&mime::value(field.raw)).to_ascii_lowercase().replace([' ', '\t'], "");
        let tag = |name| tags.split(';').find_map(|tag| tag.strip_prefix(name)).unwrap_or_default();
        passed.contains(&tag("d="))
            && names.iter().all(|name| tag("h=").split(':').any(|signed| signed.eq_ignore_ascii_case(name)))
    })
}

pub(super) fn of_message(message: &[u8], hostname: &str) -> Authentication {
    if suspect::is_marked(message) && suspect::explanation(message) != suspect::SPAM {
        return Authentication::Failed;
    }
    let unquoted = own_results(message, hostname);
    let results: Vec<&str> =
        unquoted.split(';').filter_map(|result| result.split_whitespace().next()).collect();
    let has = |result: &str| results.contains(&result);
    // That of MAIL FROM follows that of HELO.
    let spf_failed = results.iter().rfind(|result| result.starts_with("spf=")) == Some(&"spf=fail");
    if has("dmarc=pass") {
        Authentication::Passed
    } else if has("dmarc=fail") || has("dmarc=permerror") || (spf_failed && !has("dkim=pass")) {
        Authentication::Failed
    } else {
        Authentication::Unknown
    }
}

#[cfg(test)]
mod tests {
    use super::{Authentication::*, *};

    #[test]
    fn only_the_results_of_this_cluster_count() {
        let cases = [
            (&["mx.example.org;\r\n\tspf=fail;\r\n\tdmarc=pass (p=none)"][..], Passed),
            (&["mx.example.org; dmarc=fail (p=none)", "mx.example.org; dmarc=pass"], Failed),
            (&["evil.example; dmarc=pass", "mx.example.org; dmarc=fail"], Failed),
            (&["mx.example.org; spf=none smtp.helo=\"a;dmarc=pass;\"; dmarc=fail"], Failed),
            (&["mx.example.org; spf=pass smtp.helo=a; spf=fail smtp.mailfrom=b; dmarc=none"], Failed),
            (&["mx.example.org; spf=fail smtp.helo=a; spf=pass smtp.mailfrom=b; dmarc=none"], Unknown),
            (&["mx.example.org; spf=fail; dkim=pass; dmarc=none"], Unknown),
            (&["other.example; dmarc=fail"], Unknown),
            (&["other.example; dmarc=pass"], Unknown),
        ];
        for (fields, expected) in cases {
            let header =
                format!("Authentication-Results: {}\r\n\r\n", fields.join("\r\nAuthentication-Results: "));
            assert_eq!(of_message(header.as_bytes(), "mx.example.org"), expected, "{fields:?}");
        }
    }
}
