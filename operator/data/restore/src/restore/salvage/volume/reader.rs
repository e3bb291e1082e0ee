//! Opens the last state of a volume through the service `OldVolume`: a copy of its index, to which the rest of its log
//! is applied. Message bodies stay on the volume, and are read when they are needed.

use std::{
    collections::BTreeSet,
    io,
    path::{Component, Path},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use quorumail_journal::Position;
use quorumail_proto::{
    admin::{
        DescribeVolumeRequest, JournalRange, ReadIndexFileRequest, ReadVolumeLogRequest, VolumeCommand,
        VolumeLogPage, old_volume_client::OldVolumeClient,
    },
    message,
};
use quorumail_store::{Bodies, BodyId, BodyRef, LogCommand, Store};
use tokio::{fs, io::AsyncWriteExt as _, runtime::Handle};
use tonic::{Code, Response, Status, transport::Channel};

use crate::restore::{RestoreError, joined};

/// The first call opens the journal, and after a failure of the disk reads all of it.
const CALL_TIMEOUT: Duration = Duration::from_secs(3600);
/// The longest record of a journal, and a page before it.
const MAX_REPLY: usize = 100 << 20;

#[derive(Clone)]
pub(super) struct Reader {
    client: OldVolumeClient<Channel>,
    runtime: Handle,
}

fn unreadable(source: io::Error) -> RestoreError {
    RestoreError::Io { action: "read the volume".to_owned(), source }
}

async fn call<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, RestoreError> {
    let reply = tokio::time::timeout(CALL_TIMEOUT, call).await.map_err(|error| unreadable(error.into()))?;
    reply.map(Response::into_inner).map_err(|status| match status.code() {
        Code::Unimplemented => RestoreError::Target("that mailnode's volume is not refused".to_owned()),
        _ => unreadable(io::Error::other(status.message())),
    })
}

impl Reader {
    pub(super) fn new(channel: Channel) -> Self {
        let client = OldVolumeClient::new(channel).max_decoding_message_size(MAX_REPLY);
        Self { client, runtime: Handle::current() }
    }

    /// Copies the index into `dir`, and opens it. Returns it with the groups that have a state or a log, and a problem
    /// for each loss of the journal.
    pub(super) async fn open_index(
        &self,
        dir: &Path,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<(Store, BTreeSet<u32>, Vec<String>), RestoreError> {
        let volume = call(self.client.clone().describe_volume(DescribeVolumeRequest::default())).await?;
        let failed =
            |source| RestoreError::Io { action: format!("copy the index to {}", dir.display()), source };
        let mut copied = 0;
        for name in volume.index_files {
            if !Path::new(&name).components().all(|part| matches!(part, Component::Normal(_))) {
                return Err(failed(io::Error::other(format!("{name} is not a relative path"))));
            }
            if name.ends_with('/') {
                fs::create_dir(dir.join(name)).await.map_err(failed)?;
                continue;
            }
            let mut file = fs::File::create(dir.join(&name)).await.map_err(failed)?;
            let mut request = message!(ReadIndexFileRequest { name });
            loop {
                let piece = call(self.client.clone().read_index_file(request.clone())).await?.data;
                if piece.is_empty() {
                    break;
                }
                file.write_all(&piece).await.map_err(failed)?;
                request.offset += piece.len() as u64;
                copied += piece.len() as u64;
                progress(copied);
            }
            file.flush().await.map_err(failed)?;
        }
        let (dir, bodies) = (dir.to_owned(), Arc::new(self.clone()));
        let store = joined(tokio::task::spawn_blocking(move || Store::open(&dir, bodies)).await);
        let store = store.map_err(|error| unreadable(io::Error::other(error)))?;
        let groups = volume.groups.into_iter().chain(store.group_numbers()).collect();
        let losses = volume.losses.iter().map(|loss| format!("{loss}; log entries after that may be unread"));
        Ok((store, groups, losses.collect()))
    }

    /// Applies the rest of a group's log. Commit marks are written lazily, so it does not stop at the last one. Returns
    /// why the state is incomplete, if it is.
    pub(super) async fn replay(&self, store: &Store, group: u32) -> Result<Option<String>, RestoreError> {
        let applied = super::read(store, move |store| store.position(group)).await?.unwrap_or_default();
        let mut next = Some(0);
        while let Some(from) = next {
            let page = self.log(group, from, &applied).await?;
            if page.purged > 0 {
                return Ok(Some(format!(
                    "group {group}: {} entries are in neither the index nor the log",
                    page.purged
                )));
            }
            next = page.next;
            let (store, position) = (store.clone(), applied.clone());
            let batch = page.commands.into_iter().map(log_command).collect();
            // A command may be one at which the partition has stopped.
            let reason = match tokio::task::spawn_blocking(move || store.apply(group, batch, &position)).await
            {
                Ok(Ok(_)) => continue,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "a command makes this version panic".to_owned(),
            };
            return Ok(Some(format!("group {group}: the end of the log cannot be applied: {reason}")));
        }
        Ok(None)
    }

    /// The commands from an index on, without those that the position `applied` includes.
    pub(super) async fn log(
        &self,
        group: u32,
        from: u64,
        applied: &[u8],
    ) -> Result<VolumeLogPage, RestoreError> {
        let request = message!(ReadVolumeLogRequest { group, from, applied: applied.to_vec() });
        call(self.client.clone().read_volume_log(request)).await
    }
}

fn log_command(entry: VolumeCommand) -> LogCommand {
    let place = entry.place.unwrap_or_default();
    let record = Position { segment: place.segment, offset: place.record_offset, len: place.record_len };
    LogCommand { index: entry.index, command: entry.command.into(), record, offset: place.offset }
}

impl Bodies for Reader {
    fn read(&self, body: BodyRef, prefix: Option<u32>) -> Result<Bytes, String> {
        let Position { segment, offset: record_offset, len: record_len } = body.record;
        let (offset, len) = (body.offset, prefix.map_or(body.len, |prefix| prefix.min(body.len)));
        let range = message!(JournalRange { segment, record_offset, record_len, offset, len });
        let read = self.runtime.block_on(call(self.client.clone().read_journal(range)));
        read.map(|bytes| bytes.data.into()).map_err(|error| error.to_string())
    }

    fn keep(&self, _: u32, _: Vec<(BodyId, Bytes)>) -> Result<Vec<BodyRef>, String> {
        Err("the volume is only read".to_owned())
    }
}
