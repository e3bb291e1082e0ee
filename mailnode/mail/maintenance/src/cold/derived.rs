//! Loads the indexes of each replica's base once, so that a recovered cluster need not rebuild them from its mail.

use std::{collections::BTreeMap, sync::Arc};

use quorumail_backup::{BackupId, RepositoryError};
use quorumail_store::Base;

use super::{Context, Failure, Warnings};

pub(super) async fn run(context: Arc<Context>) {
    // The first base seen of each waiting replica. A later backup may have been taken before the indexes were loaded.
    let mut waiting = BTreeMap::new();
    let mut warnings = Warnings::default();
    loop {
        warnings.check("load indexes from the base backup", load_all(&context, &mut waiting).await);
        context.tick().await;
    }
}

async fn load_all(context: &Context, waiting: &mut BTreeMap<u32, Base>) -> Result<(), Failure> {
    let bases = context.store(|store| store.bases()).await?;
    context.metrics.base_time.set(bases.iter().map(|(_, base)| base.at.0 / 1000).min().unwrap_or(0));
    let mut result = Ok(());
    for (group, current) in bases {
        let first = waiting
            .remove(&group)
            .filter(|first| first.repository == current.repository && first.index <= current.index);
        let base = first.unwrap_or(current);
        if let Err(failure) = load(context, group, &base).await {
            waiting.insert(group, base);
            result = Err(failure);
        }
    }
    result
}

async fn load(context: &Context, group: u32, base: &Base) -> Result<(), Failure> {
    if !context.store(move |store| store.lacks_derived(group)).await? {
        return Ok(());
    }
    let disk_full = || Failure("the disk is nearly full".to_owned());
    if context.disk.is_nearly_full() {
        return Err(disk_full());
    }
    let (backup, reader) = (base.backup.parse::<BackupId>()?, context.mounted.by_id(&base.repository).await?);
    let Some(import) = context.store(move |store| store.import_derived(group)).await? else { return Ok(()) };
    let fills_up = async {
        while !context.disk.is_nearly_full() {
            context.tick().await;
        }
    };
    let loaded = tokio::select! {
        loaded = reader.repository().load_derived(&backup, group, import) => loaded,
        () = fills_up => return Err(disk_full()),
    };
    match loaded {
        // The next attempt uses the current base.
        Err(error) if error.is_damage() || matches!(error, RepositoryError::NoBackup(_)) => {
            let current = context.store(move |store| store.base(group)).await?;
            if current.as_ref() == Some(base) { Err(error.into()) } else { Ok(()) }
        }
        loaded => Ok(loaded?),
    }
}
