//! Command lines of the client. RFC 5321 4.1.1 and 4.1.2, RFC 3030 (BDAT), RFC 4954 (AUTH).
//!
//! Printers, appliances and scripts bend the syntax. A command is accepted wherever its meaning is clear.

use quorumail_message::{Address, MailParameters, RecipientParameters};

use crate::{ProtocolError, parameters, reply::Reply};

/// Longest EHLO argument kept. RFC 5321 4.5.3.1.2.
const MAX_HELO: usize = 255;
/// Completes a sender without a domain, such as `<root>`. It is reserved (RFC 2606 2), so it is nobody's domain.
const UNQUALIFIED: &str = "unqualified.invalid";
/// Most digits of a size. RFC 1870 4.
const MAX_SIZE_DIGITS: usize = 20;

/// A command as it was understood.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Command {
    /// EHLO (`esmtp`) or HELO.
    Hello {
        esmtp: bool,
        name: String,
    },
    /// MAIL. `size` is the SIZE= of RFC 1870.
    Mail {
        reverse_path: Option<Address>,
        size: u64,
        parameters: MailParameters,
    },
    /// RCPT.
    Rcpt(RecipientParameters),
    Data,
    Bdat {
        size: u64,
        is_last: bool,
    },
    Rset,
    Noop,
    Quit,
    Vrfy,
    Expn,
    Help,
    StartTls,
    /// An HTTP request line or a header field: the client does not speak SMTP.
    OtherProtocol,
    /// AUTH with its initial response, still in base64.
    Auth {
        mechanism: String,
        initial: Option<String>,
    },
}

/// The extensions that a command may use.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Syntax {
    /// DSN, SMTPUTF8 and, with `tls`, REQUIRETLS are offered.
    pub(crate) parameters: bool,
    /// The session uses TLS.
    pub(crate) tls: bool,
    /// The open transaction has the SMTPUTF8 parameter.
    pub(crate) smtputf8: bool,
}

/// Why a line is no command: what to count and what to answer.
pub(crate) type Fault = (ProtocolError, Reply);

pub(crate) fn syntax(code: u16, enhanced: &'static str, text: &'static str) -> Fault {
    (ProtocolError::Syntax, Reply::new(code, enhanced, text))
}

/// Splits a line into its first word and the rest.
fn split(line: &str) -> (&str, &str) {
    let line = line.trim_ascii();
    let (verb, argument) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    (verb, argument.trim_ascii())
}

/// `MAIL`, `RCPT`, `DATA` or `BDAT` if the line is that command, well-formed or not.
pub(crate) fn transaction_verb(line: &[u8]) -> Option<&'static str> {
    let verb = line.trim_ascii().split(|octet| octet.is_ascii_whitespace() || *octet == 0).next()?;
    ["MAIL", "RCPT", "DATA", "BDAT"].into_iter().find(|known| verb.eq_ignore_ascii_case(known.as_bytes()))
}

/// The recipient of a RCPT line as the client wrote it, well-formed or not.
pub(crate) fn written_recipient(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let (_, argument) = split(&line);
    path(argument, "TO").map_or(argument, |(mailbox, _)| mailbox).to_owned()
}

/// Parses a line without its line end. `hostname` completes `<Postmaster>` (RFC 5321 4.5.1).
pub(crate) fn parse(line: &[u8], hostname: &str, allowed: Syntax) -> Result<Command, Fault> {
    if line.contains(&0) {
        return Err((ProtocolError::Nul, Reply::new(500, "5.5.2", "NUL is not allowed")));
    }
    if line.trim_ascii().contains(&b'\r') {
        return Err(syntax(500, "5.5.2", "Bare CR is not allowed in a command"));
    }
    let line = String::from_utf8_lossy(line);
    let (verb, argument) = split(&line);
    let bare = |command| {
        if argument.is_empty() {
            Ok(command)
        } else {
            Err(syntax(501, "5.5.4", "This command takes no argument"))
        }
    };
    match verb.to_ascii_uppercase().as_str() {
        "EHLO" => Ok(Command::Hello { esmtp: true, name: hello(argument)? }),
        "HELO" => Ok(Command::Hello { esmtp: false, name: hello(argument)? }),
        "MAIL" => mail(argument, allowed),
        "RCPT" => rcpt(argument, hostname, allowed),
        "DATA" => bare(Command::Data),
        "BDAT" => bdat(argument).ok_or_else(bad_chunk),
        "RSET" => bare(Command::Rset),
        "QUIT" => Ok(Command::Quit),
        "STARTTLS" => bare(Command::StartTls),
        "NOOP" => Ok(Command::Noop),
        "HELP" => Ok(Command::Help),
        "VRFY" => Ok(Command::Vrfy),
        "EXPN" => Ok(Command::Expn),
        "AUTH" => auth(argument),
        // A web page can make a browser post SMTP commands to this port.
        "GET" | "POST" | "CONNECT" => Ok(Command::OtherProtocol),
        _ if verb.ends_with(':') || argument.contains(" HTTP/") => Ok(Command::OtherProtocol),
        _ => Err((ProtocolError::UnknownCommand, Reply::new(500, "5.5.1", "Command not recognized"))),
    }
}

fn hello(name: &str) -> Result<String, Fault> {
    if name.is_empty() {
        return Err(syntax(501, "5.5.4", "Host name or address literal required"));
    }
    // RFC 5321 4.1.4: a wrong name is no reason to refuse mail.
    let sanitised = |c: char| if c.is_ascii_alphanumeric() || "-._:[]".contains(c) { c } else { '?' };
    Ok(name.chars().take(MAX_HELO).map(sanitised).collect())
}

/// The position of the first of `wanted` outside a quoted string.
fn find_unquoted(text: &str, wanted: &[u8]) -> Option<usize> {
    let (mut quoted, mut escaped) = (false, false);
    text.bytes().position(|octet| {
        match octet {
            _ if escaped => escaped = false,
            b'\\' if quoted => escaped = true,
            b'"' => quoted = !quoted,
            _ => return !quoted && wanted.contains(&octet),
        }
        false
    })
}

/// Splits `FROM:<path> parameters` into mailbox and parameters. Tolerates extra spaces, missing or doubled angle
/// brackets, and a display name.
fn path<'a>(argument: &'a str, keyword: &str) -> Option<(&'a str, &'a str)> {
    let (head, rest) = argument.split_once(':')?;
    let rest = rest.trim_ascii();
    if !head.trim_ascii().eq_ignore_ascii_case(keyword) || rest.is_empty() {
        return None;
    }
    // A bracket after an address or a parameter name belongs to a parameter, as in `a@b AUTH=<>`.
    let (path, parameters) = match find_unquoted(rest, b"<@=").and_then(|at| rest[at..].strip_prefix('<')) {
        Some(inside) => {
            let (path, after) = inside.split_at(find_unquoted(inside, b">")?);
            (find_unquoted(path, b"<").map_or(path, |at| &path[at + 1..]), after.trim_start_matches('>'))
        }
        None => rest.split_at(find_unquoted(rest, b" \t").unwrap_or(rest.len())),
    };
    let path = path.trim_ascii();
    // RFC 5321 4.1.1.3 and appendix C: a source route is accepted and ignored.
    let mailbox = match path.strip_prefix('@') {
        Some(route) => route.split_once(':')?.1,
        None => path,
    };
    Some((mailbox, parameters.trim_ascii()))
}

/// Parses the `role` (sender or recipient) of a command. `enhanced` is the status of a syntax error.
fn address(mailbox: &str, role: &str, enhanced: &'static str, smtputf8: bool) -> Result<Address, Fault> {
    let refuse = |enhanced, text: String| (ProtocolError::Syntax, Reply::new(553, enhanced, text));
    if !mailbox.is_ascii() && !smtputf8 {
        // RFC 6531 3.5.
        return Err(refuse("5.6.7", format!("Non-ASCII {role} address requires SMTPUTF8: <{mailbox}>")));
    }
    Address::parse_foreign(mailbox)
        .map_err(|_| refuse(enhanced, format!("Bad {role} address syntax: <{mailbox}>")))
}

fn mail(argument: &str, allowed: Syntax) -> Result<Command, Fault> {
    let (mailbox, parameters) =
        path(argument, "FROM").ok_or_else(|| syntax(501, "5.5.4", "Syntax: MAIL FROM:<address>"))?;
    let (size, parameters) = parameters::of_mail(parameters, allowed)?;
    let reverse_path = match mailbox {
        "" => None,
        _ if mailbox.contains('@') => Some(address(mailbox, "sender", "5.1.7", parameters.smtputf8)?),
        _ => Some(address(&format!("{mailbox}@{UNQUALIFIED}"), "sender", "5.1.7", parameters.smtputf8)?),
    };
    Ok(Command::Mail { reverse_path, size, parameters })
}

/// The refusal of a BDAT command whose size is not known.
pub(crate) fn bad_chunk() -> Fault {
    syntax(501, "5.5.4", "Syntax: BDAT size [LAST]; closing connection")
}

fn bdat(argument: &str) -> Option<Command> {
    let (size, marker) = split(argument);
    let is_last = marker.eq_ignore_ascii_case("LAST");
    (is_last || marker.is_empty()).then_some(Command::Bdat { size: number(size)?, is_last })
}

pub(crate) fn number(digits: &str) -> Option<u64> {
    let ok =
        !digits.is_empty() && digits.len() <= MAX_SIZE_DIGITS && digits.bytes().all(|b| b.is_ascii_digit());
    // Twenty digits may exceed 64 bits, which is too large in any case.
    ok.then(|| digits.parse().unwrap_or(u64::MAX))
}

fn rcpt(argument: &str, hostname: &str, allowed: Syntax) -> Result<Command, Fault> {
    let (mailbox, parameters) =
        path(argument, "TO").ok_or_else(|| syntax(501, "5.5.4", "Syntax: RCPT TO:<address>"))?;
    let (notify, original) = parameters::of_rcpt(parameters, allowed)?;
    // RFC 5321 4.5.1: <Postmaster> without a domain must be accepted.
    let completed = mailbox.eq_ignore_ascii_case("postmaster").then(|| format!("{mailbox}@{hostname}"));
    let address = address(completed.as_deref().unwrap_or(mailbox), "recipient", "5.1.3", allowed.smtputf8)?;
    Ok(Command::Rcpt(RecipientParameters { address, notify, original }))
}

fn auth(argument: &str) -> Result<Command, Fault> {
    let mut words = argument.split_ascii_whitespace();
    let mechanism =
        words.next().ok_or_else(|| syntax(501, "5.5.4", "Syntax: AUTH mechanism"))?.to_ascii_uppercase();
    let initial = words.next().map(str::to_owned);
    match words.next() {
        None => Ok(Command::Auth { mechanism, initial }),
        Some(_) => Err(syntax(501, "5.5.4", "Syntax: AUTH mechanism [initial-response]")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &[u8], hostname: &str) -> Result<Command, Fault> {
        super::parse(line, hostname, Syntax::default())
    }

    fn code(line: &str) -> u16 {
        parse(line.as_bytes(), "mx.example.org").unwrap_err().1.code
    }

    #[test]
    fn paths_are_read_as_rfc_5321_writes_them() {
        let rcpt = |line: &str| match parse(line.as_bytes(), "mx.example.org") {
            Ok(Command::Rcpt(recipient)) => recipient.address.to_string(),
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(rcpt("RCPT TO:<alice@Example.org>"), "alice@example.org");
        assert_eq!(rcpt("rcpt to: <alice@example.org> "), "alice@example.org");
        assert_eq!(rcpt("RCPT TO:<@a.org,@b.org:alice@example.org>"), "alice@example.org");
        assert_eq!(rcpt("RCPT TO:<Postmaster>"), "Postmaster@mx.example.org");
        assert_eq!(
            parse(b"MAIL FROM:<> SIZE=10 BODY=8BITMIME AUTH=<>", "h"),
            Ok(Command::Mail { reverse_path: None, size: 10, parameters: Default::default() })
        );
    }

    #[test]
    fn sloppy_commands_are_understood() {
        for (line, sender, size) in [
            ("MAIL FROM:a@x.org", "a@x.org", 0),
            ("mail from: a@x.org SIZE=7 AUTH=<>", "a@x.org", 7),
            (" MAIL\t FROM : < a@x.org >SIZE=7\r", "a@x.org", 7),
            ("MAIL FROM:<<a@x.org>>", "a@x.org", 0),
            ("MAIL FROM:<Scanner <a@x.org>>", "a@x.org", 0),
            ("MAIL FROM:\"B\u{fc}ro <1>\" <a@x.org>", "a@x.org", 0),
            ("MAIL FROM:<root>", "root@unqualified.invalid", 0),
            ("MAIL FROM:<\"a> \\\"b\"@x.org> SIZE=7", "\"a> \\\"b\"@x.org", 7),
            ("MAIL FROM:<a=b@[IPv6:::1]>", "a=b@[IPv6:::1]", 0),
        ] {
            let reverse_path = Some(Address::parse_foreign(sender).unwrap());
            assert_eq!(
                parse(line.as_bytes(), "h"),
                Ok(Command::Mail { reverse_path, size, parameters: Default::default() }),
                "{line}"
            );
        }
        for line in ["EHLO BÜRO PC".as_bytes(), b"EHLO B\xdcRO;PC"] {
            assert_eq!(parse(line, "h"), Ok(Command::Hello { esmtp: true, name: "B?RO?PC".into() }));
        }
    }

    #[test]
    fn what_cannot_be_read_is_refused_with_the_right_code() {
        for (line, expected) in [
            ("", 500),
            ("HELLO x", 500),
            ("EHLO", 501),
            ("DATA now", 501),
            ("MAIL FROM:<alice@example.org> SIZE=x", 501),
            ("MAIL FROM:<alice@example.org> SMTPUTF8", 555),
            ("MAIL FROM:", 501),
            ("MAIL FROM:<alice@example.org", 501),
            ("MAIL FROM:<a@b@example.org>", 553),
            ("RCPT TO:<alice>", 553),
            ("RCPT TO:<>", 553),
            ("RCPT TO:<a b@example.org>", 553),
            ("RCPT TO:<a@example.org> NOTIFY=NEVER", 555),
            ("RCPT TO:<j\u{fc}rgen@example.org>", 553),
            ("NOOP \0", 500),
            ("AUTH", 501),
        ] {
            assert_eq!(code(line), expected, "{line:?}");
        }
    }
}
