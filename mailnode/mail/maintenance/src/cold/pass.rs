//! Passes over a node's replicas: indexes each one ahead and, with cold storage, then drops its old bodies.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorumail_access::groups;
use quorumail_store::IndexScope;

use super::{Context, Failure, Warnings, dropping::Dropping, indexing::Indexing, throttle::Throttle};

#[derive(Default)]
struct Progress {
    /// It is void once `coldStorage.after` or the number of installed snapshots differs.
    valid_for: (Option<Duration>, u64),
    indexing: Indexing,
    dropping: Dropping,
}

pub(super) async fn run(context: Arc<Context>) {
    let mut replicas = BTreeMap::<u32, Progress>::new();
    let (mut throttle, mut warnings) = (Throttle::new(context.groups.store.subscribe()), Warnings::default());
    loop {
        context.tick().await;
        let after = context.mounted.cold_after().await.map_err(Failure::from);
        let Some(after) = warnings.check("read the settings of cold storage", after) else { continue };
        throttle.resume();
        for group in context.groups.partitions() {
            if context.groups.consensus.holds(group) {
                let visited =
                    replicas.entry(group.0).or_default().visit(&context, group.0, after, &mut throttle).await;
                warnings.check("index mail or move it to cold storage", visited);
            } else {
                replicas.remove(&group.0);
            }
        }
    }
}

impl Progress {
    async fn visit(
        &mut self,
        context: &Context,
        group: u32,
        after: Option<Duration>,
        throttle: &mut Throttle,
    ) -> Result<(), Failure> {
        let valid_for = (after, context.groups.store.replaced_states());
        if self.valid_for != valid_for {
            *self = Self { valid_for, ..Self::default() };
        }
        // Without cold storage the base does not matter, and each read of the store wakes a thread.
        if after.is_none() && !self.indexing.is_listing_due() {
            return Ok(());
        }
        let (base, is_loading) =
            context.store(move |store| Ok((store.base(group)?, store.lacks_derived(group)?))).await?;
        if is_loading {
            return Ok(());
        }
        let Some((base, after)) = base.zip(after) else {
            return self.indexing.run(context, group, IndexScope::Listing, throttle).await.map(drop);
        };
        let age = i64::try_from(after.as_millis()).unwrap_or(i64::MAX);
        let horizon = base.index_at(quorumail_store::Timestamp(groups::now().0.saturating_sub(age)));
        // A nearly full disk stops indexing. Younger mail must not then keep old mail from freeing space.
        let up_to = if context.disk.is_nearly_full() { horizon } else { base.index };
        if self.indexing.run(context, group, IndexScope::Complete(up_to), throttle).await?
            && context.groups.store.replaced_states() == valid_for.1
        {
            self.dropping.run(context, group, (after, horizon), throttle).await?;
        }
        Ok(())
    }
}
