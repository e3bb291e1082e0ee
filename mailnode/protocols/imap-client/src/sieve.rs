//! Reads Sieve scripts by ManageSieve (RFC 5804), whose lines and literals are those of IMAP.

use crate::{
    Imap, ImapError, MAX_RESPONSES,
    account::{Account, Login, RESPONSE_TIMEOUT, Security, Session},
    has_word, plain, refused, syntax,
};

/// Bytes of the responses to one command, and of all scripts.
const MAX_BYTES: usize = 8 << 20;

impl Account {
    /// The name and text of each script, and whether it is active. The password is that of `administrator`.
    pub async fn scripts(
        &self,
        administrator: &str,
        port: u16,
    ) -> Result<Vec<(String, String, bool)>, ImapError> {
        let Login::Password(password) = &self.login else {
            return Err(ImapError::Unable("ManageSieve needs a password"));
        };
        let mut session: Session = Imap::resumed(Box::new(self.dial(port).await?), RESPONSE_TIMEOUT);
        read(&mut session, "the connection").await?;
        if self.security != Security::None {
            ask(&mut session, "STARTTLS", "").await?;
            session = Imap::resumed(self.protect(session.stream.into_inner()).await?, RESPONSE_TIMEOUT);
            read(&mut session, "the connection").await?;
        }
        let secret = plain(&self.user, administrator, password);
        ask(&mut session, "AUTHENTICATE", &format!(" \"PLAIN\" \"{secret}\"")).await?;
        let (mut scripts, mut bytes) = (Vec::new(), 0);
        for line in ask(&mut session, "LISTSCRIPTS", "").await? {
            let Some((name, active)) = line.split_first() else { continue };
            let text = ask(&mut session, "GETSCRIPT", &format!(" {{{}+}}\r\n{name}", name.len()))
                .await?
                .concat()
                .concat();
            bytes += text.len();
            if bytes > MAX_BYTES {
                return Err(ImapError::Malformed("the scripts are too long"));
            }
            scripts.push((name.clone(), text, !active.is_empty()));
        }
        Ok(scripts)
    }
}

async fn ask(session: &mut Session, command: &str, arguments: &str) -> Result<Vec<Vec<String>>, ImapError> {
    session.send(&format!("{command}{arguments}")).await?;
    read(session, command).await
}

/// The strings of each line before the OK.
async fn read(session: &mut Session, command: &str) -> Result<Vec<Vec<String>>, ImapError> {
    let (mut lines, mut bytes) = (Vec::new(), 0);
    while lines.len() < MAX_RESPONSES && bytes <= MAX_BYTES {
        let response = session.response().await?;
        if has_word(&response.text, "OK") {
            return Ok(lines);
        }
        if has_word(&response.text, "NO") || has_word(&response.text, "BYE") {
            return Err(refused(command, &response.text));
        }
        let line = syntax::strings(&response);
        bytes += line.iter().map(String::len).sum::<usize>();
        lines.push(line);
    }
    Err(ImapError::Malformed("too many responses"))
}
