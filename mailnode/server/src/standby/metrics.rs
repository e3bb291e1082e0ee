//! The lag and the progress of a standby.

use quorumail_metrics::Exposition;

use super::{Stage, Standby, source};

impl Standby {
    /// In the text format; empty once the node is active.
    pub(crate) fn metrics(&self) -> String {
        let mut text = Exposition::default();
        if self.state().stage != Stage::Active {
            let status = self.status();
            text.gauge("standby_stalled", "Whether a problem keeps the standby from making progress.")
                .value(u8::from(!status.reason.is_empty()));
            text.gauge("standby_pending_bytes", "Bytes of the archive that are being applied.")
                .value(status.pending_bytes);
            if status.complete_until > 0 {
                text.gauge("standby_lag_seconds", "Age of the newest state that a promotion would keep.")
                    .value(source::lag(status.complete_until).as_secs_f64());
            }
        }
        text.into_text()
    }
}
