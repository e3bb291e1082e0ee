//! The service `OldVolume` of salvage.proto. The caller opens a copy of the index, and applies the log to it.

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, SeekFrom},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use anyhow::Context as _;
use parking_lot::Mutex;
use quorumail_consensus::{COMMAND_OFFSET, GroupId, RecoveredLog, applied_index, open_log_on_with};
use quorumail_journal::{Journal, OnDamage, Options, Position, Pump};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        DescribeVolumeRequest, JournalRange, ReadIndexFileRequest, ReadVolumeLogRequest, VolumeBytes,
        VolumeCommand, VolumeDescription, VolumeLogPage,
        old_volume_server::{OldVolume, OldVolumeServer},
    },
    message,
};
use tonic::{Request, Response, Status};

use super::read_only_disk::ReadOnlyDisk;

/// The size of a piece of a file, and at which a page of the log ends.
const PAGE_BYTES: usize = 2 << 20;

pub(super) struct OldVolumeService {
    dir: PathBuf,
    /// Opened by the first call that needs it. The lock also lets only one call hold a page in memory.
    logs: Arc<tokio::sync::Mutex<Option<Logs>>>,
}

struct Logs {
    journal: Journal,
    recovered: RecoveredLog,
    /// Never driven.
    _pump: Mutex<Pump>,
}

impl OldVolumeService {
    pub(super) fn server(dir: &Path) -> OldVolumeServer<Self> {
        OldVolumeServer::new(Self { dir: dir.to_owned(), logs: Arc::default() })
    }

    /// `work` gets the directory of the index.
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Logs, &Path) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<Response<T>, Status> {
        let (mut logs, dir) = (Arc::clone(&self.logs).lock_owned().await, self.dir.clone());
        let read = tokio::task::spawn_blocking(move || {
            let opened = logs.take().map_or_else(|| Logs::open(dir.join("journal")), Ok)?;
            work(logs.insert(opened), &dir.join("index"))
        });
        let read = read.await.unwrap_or_else(|error| Err(error.into()));
        read.map(Response::new).map_err(|error| Status::data_loss(format!("{error:#}")))
    }
}

impl Logs {
    fn open(dir: PathBuf) -> anyhow::Result<Self> {
        let options = Options { verify_after_failure: true, ..Options::new(&dir) };
        let (journal, pump, recovered) =
            open_log_on_with(Arc::new(ReadOnlyDisk(dir)), &options, OnDamage::Truncate)?;
        Ok(Self { journal, recovered, _pump: Mutex::new(pump) })
    }

    fn page(&self, request: &ReadVolumeLogRequest) -> io::Result<VolumeLogPage> {
        let (group, mut page, mut bytes) = (GroupId(request.group), VolumeLogPage::default(), 0);
        let Some((_, held)) = self.recovered.entry_ranges().find(|(found, _)| *found == group) else {
            return Ok(page);
        };
        let from = request.from.max(applied_index(&request.applied).map_or(0, |applied| applied + 1));
        page.purged = held.start.saturating_sub(from);
        for index in held.start.max(from)..held.end {
            if bytes >= PAGE_BYTES {
                page.next = Some(index);
                break;
            }
            let Some((command, record)) = self.recovered.read_command(&self.journal, group, index)? else {
                continue;
            };
            bytes += record.len as usize;
            let Position { segment, offset: record_offset, len: record_len } = record;
            let place = message!(JournalRange { segment, record_offset, record_len, offset: COMMAND_OFFSET });
            page.commands.push(message!(VolumeCommand {
                index,
                command: command.into(),
                place: Some(place)
            }));
        }
        Ok(page)
    }
}

/// Adds the names below `root/prefix`, each directory before its contents.
fn list(root: &Path, prefix: &str, names: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(prefix))? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            names.push(format!("{name}/"));
            list(root, &format!("{name}/"), names)?;
        } else {
            names.push(name);
        }
    }
    Ok(())
}

#[async_impl]
impl OldVolume for OldVolumeService {
    async fn describe_volume(
        &self,
        _: Request<DescribeVolumeRequest>,
    ) -> Result<Response<VolumeDescription>, Status> {
        let describe = |logs: &Logs, index: &Path| {
            let mut index_files = Vec::new();
            if index.exists() {
                list(index, "", &mut index_files).context("failed to list the index")?;
            }
            let groups = logs.recovered.entry_ranges().map(|(group, _)| group.0).collect();
            let losses = logs.journal.losses().iter().map(ToString::to_string).collect();
            Ok(message!(VolumeDescription { index_files, groups, losses }))
        };
        self.read(describe).await
    }

    async fn read_index_file(
        &self,
        request: Request<ReadIndexFileRequest>,
    ) -> Result<Response<VolumeBytes>, Status> {
        let ReadIndexFileRequest { name, offset, .. } = request.into_inner();
        if !Path::new(&name).components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(Status::invalid_argument(format!("{name} is not a file of the index")));
        }
        let read = move |_: &Logs, index: &Path| {
            let mut file = File::open(index.join(&name)).with_context(|| format!("failed to open {name}"))?;
            let mut data = Vec::new();
            file.seek(SeekFrom::Start(offset))?;
            file.take(PAGE_BYTES as u64)
                .read_to_end(&mut data)
                .with_context(|| format!("failed to read {name}"))?;
            Ok(message!(VolumeBytes { data }))
        };
        self.read(read).await
    }

    async fn read_volume_log(
        &self,
        request: Request<ReadVolumeLogRequest>,
    ) -> Result<Response<VolumeLogPage>, Status> {
        self.read(move |logs, _| Ok(logs.page(request.get_ref())?)).await
    }

    async fn read_journal(&self, request: Request<JournalRange>) -> Result<Response<VolumeBytes>, Status> {
        let JournalRange { segment, record_offset, record_len, offset, len, .. } = request.into_inner();
        let record = Position { segment, offset: record_offset, len: record_len };
        let read = move |logs: &Logs, _: &Path| {
            Ok(message!(VolumeBytes { data: logs.journal.read_range(record, offset, len)?.into() }))
        };
        self.read(read).await
    }
}
