//! GETQUOTA, GETQUOTAROOT and SETQUOTA. RFC 9208.

use std::sync::Arc;

use super::{Done, Reply, Session};
use crate::{
    Failure, Mailbox, QuotaRoot,
    command::QuotaCommand,
    response::{self, Out},
};

/// Bytes in one unit of STORAGE. RFC 9208 5.1.
const STORAGE_UNIT: u64 = 1024;

impl Session {
    pub(super) async fn quota(&mut self, mailbox: Arc<dyn Mailbox>, command: QuotaCommand) -> Done {
        let quotas = mailbox.quotas().ok_or_else(|| Reply::bad("unknown command"))?;
        match command {
            QuotaCommand::Get(name) => match self.ask(quotas.root(&name)).await {
                Err(Failure::NonExistent) => {
                    return Err(Reply::no("[NONEXISTENT]", "no such quota root").into());
                }
                root => write_quota(&mut self.connection.out, &root?),
            },
            QuotaCommand::GetRoot(folder) => {
                // A root without limits is left out: clients expect at least one resource in a QUOTA response.
                let root = self.ask(quotas.root_of(&folder)).await?;
                let root = root.filter(|root| root.max_bytes.is_some() || root.max_messages.is_some());
                let out = &mut self.connection.out;
                out.put(b"* QUOTAROOT ");
                response::folder(out, &folder);
                if let Some(root) = &root {
                    out.put(b" ");
                    response::string(out, root.name.as_bytes());
                }
                out.put(b"\r\n");
                if let Some(root) = &root {
                    write_quota(out, root);
                }
            }
            QuotaCommand::Set => {
                return Err(Reply::no("[NOPERM]", "only the administrator can set quotas").into());
            }
        }
        Ok(Reply::ok("done"))
    }
}

fn write_quota(out: &mut Out, root: &QuotaRoot) {
    let used = root.bytes.div_ceil(STORAGE_UNIT);
    let storage = root.max_bytes.map(|limit| format!("STORAGE {used} {}", limit.div_ceil(STORAGE_UNIT)));
    let messages = root.max_messages.map(|limit| format!("MESSAGE {} {limit}", root.messages));
    let resources: Vec<String> = storage.into_iter().chain(messages).collect();
    out.put(b"* QUOTA ");
    response::string(out, root.name.as_bytes());
    out.line(&format!(" ({})", resources.join(" ")));
}
