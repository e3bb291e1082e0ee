//! The client of ClamAV's clamd: the commands INSTREAM and VERSION of clamd(8).

use std::io;

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use crate::{
    Action, Error, Finding,
    connection::{closed, connect, too_long},
    finding::printable,
};

const MAX_REPLY: usize = 4096;
const CHUNK: usize = 256 * 1024;

pub(crate) struct Clamd {
    pub(crate) address: String,
}

impl Clamd {
    pub(crate) async fn scan(&self, content: &[u8]) -> Result<Finding, Error> {
        let (reader, mut writer) = tokio::io::split(connect(&self.address).await?);
        let send = async {
            writer.write_all(b"zINSTREAM\0").await?;
            for chunk in content.chunks(CHUNK) {
                writer.write_u32(chunk.len() as u32).await?;
                writer.write_all(chunk).await?;
            }
            writer.write_u32(0).await?;
            writer.flush().await?;
            io::Result::Ok(())
        };
        // At its size limit clamd replies and closes while we are still sending, so the reply outranks a write error.
        let mut reply = std::pin::pin!(read_reply(reader));
        let (is_sent, reply) = tokio::select! {
            biased;
            sent = send => (sent.is_ok(), reply.await),
            reply = &mut reply => (false, reply),
        };
        match parse_scan(&reply?)? {
            finding if finding.action == Action::Clean && !is_sent => {
                Err(Error::protocol("OK before the end of the message"))
            }
            finding => Ok(finding),
        }
    }

    /// When the daily signature database was built; `None` if clamd has not loaded one.
    pub(crate) async fn signature_date(&self) -> Result<Option<Timestamp>, Error> {
        let mut stream = connect(&self.address).await?;
        stream.write_all(b"zVERSION\0").await?;
        stream.flush().await?;
        Ok(parse_version(&read_reply(stream).await?))
    }
}

async fn read_reply(reader: impl AsyncRead + Unpin) -> Result<String, Error> {
    let mut reply = Vec::new();
    BufReader::new(reader.take(MAX_REPLY as u64)).read_until(0, &mut reply).await?;
    match reply.strip_suffix(b"\0") {
        Some(text) => Ok(String::from_utf8_lossy(text).into_owned()),
        None if reply.len() == MAX_REPLY => Err(too_long(MAX_REPLY)),
        None if reply.is_empty() => Err(closed()),
        None => Err(Error::protocol(&String::from_utf8_lossy(&reply))),
    }
}

fn parse_scan(reply: &str) -> Result<Finding, Error> {
    let result = reply.strip_prefix("stream: ");
    match result.and_then(|result| result.strip_suffix(" FOUND")) {
        // With AlertExceedsMax, clamd reports content that it could not scan in full as a finding.
        Some(name) if name.starts_with("Heuristics.Limits.Exceeded") => Err(Error::TooLarge(printable(name))),
        Some(name) => Ok(Finding::new(Action::Malware, name)),
        None if result == Some("OK") => Ok(Finding::new(Action::Clean, "")),
        None if reply.starts_with("INSTREAM size limit exceeded") => {
            Err(Error::TooLarge("StreamMaxLength".to_owned()))
        }
        None if reply.ends_with("ERROR") => Err(Error::failed(reply)),
        None => Err(Error::protocol(reply)),
    }
}

/// Parses `ClamAV 1.4.6/27500/Fri Dec 25 09:12:01 2026`. The reply names no time zone, so UTC is assumed.
fn parse_version(reply: &str) -> Option<Timestamp> {
    let words: Vec<&str> = reply.splitn(3, '/').nth(2)?.split_whitespace().skip(1).collect();
    let time = DateTime::strptime("%b %d %H:%M:%S %Y", words.join(" ")).ok()?;
    TimeZone::UTC.to_timestamp(time).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_gives_the_date_of_the_signatures() {
        let date = |reply| parse_version(reply).map(|date| date.to_string());
        assert_eq!(date("ClamAV 1.4.6/27500/Fri Dec 25 09:12:01 2026").unwrap(), "2026-12-25T09:12:01Z");
        assert_eq!(date("ClamAV 1.4.6/27480/Sat Dec  5 09:12:01 2026\n").unwrap(), "2026-12-05T09:12:01Z");
        assert_eq!([date("ClamAV 1.4.6"), date("ClamAV 1/2/soon")], [None, None]);
    }
}
