//! More partitions while mail flows.

use quorumail_core::growth::Growth;

use crate::{DevError, Service, resources::Manifests, state::Cluster, the_cluster};

impl Service {
    /// Takes the next step towards the partitions of the MailCluster. Returns whether nothing is left to do.
    pub(super) async fn grow(&mut self, resources: &Manifests) -> bool {
        let desired = the_cluster(resources).ok().flatten().map(|cluster| cluster.spec.partitions);
        // Without a valid MailCluster, a growth that has begun goes on.
        let desired = desired.unwrap_or(self.cluster.requested_partitions());
        if self.complete_partitions == Some(desired) {
            self.growth_message = None;
            return true;
        }
        let (is_done, message) = match self.grow_to(desired).await {
            Ok(outcome) => outcome,
            Err(error) => (false, Some(format!("cannot change the number of partitions: {error}"))),
        };
        if let Some(message) = message.as_ref().filter(|_| message != self.growth_message) {
            tell!("{message}");
        }
        self.growth_message = message;
        is_done
    }

    async fn grow_to(&mut self, desired: u32) -> Result<(bool, Option<String>), DevError> {
        let status = self.applier.client().cluster_status().await?;
        let growth = Growth::of(desired, &status);
        match growth {
            Growth::Complete => {
                self.complete_partitions = Some(desired);
                self.record_partitions(desired)?;
                let has_grown = std::mem::take(&mut self.growing);
                return Ok((true, has_grown.then(|| format!("grown to {desired} partitions"))));
            }
            Growth::Refused(_) => return Ok((true, growth.message(desired, &status))),
            Growth::Due => {
                self.applier.client().grow_partitions(desired).await?;
                self.record_partitions(desired)?;
            }
            Growth::WaitsForLevel(_) | Growth::InProgress => {}
        }
        (self.growing, self.complete_partitions) = (true, None);
        Ok((false, growth.message(desired, &status)))
    }

    /// Saves the number that the mailnodes have accepted, so that the next run can refuse a smaller one at once.
    fn record_partitions(&mut self, partitions: u32) -> Result<(), DevError> {
        if partitions > self.cluster.requested_partitions() {
            let cluster = Cluster { grown_partitions: Some(partitions), ..self.cluster.clone() };
            self.state.save_cluster(&cluster)?;
            self.cluster = cluster;
        }
        Ok(())
    }
}
