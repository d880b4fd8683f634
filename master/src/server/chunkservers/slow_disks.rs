//! Takes the reports of disk speeds, and names the slow disks. Nothing is logged, because the reports contain all evidence.

use std::collections::BTreeSet;

use gabion_protocol::error::{ErrorCode, WireError};
use gabion_protocol::health::Subjects;
use gabion_protocol::ids::ServerId;
use gabion_protocol::keys::Identity;
use gabion_protocol::limits::DISKS_MAX;
use gabion_protocol::messages::master::{DiskSpeed, DiskSpeedReport, Response};
use gabion_protocol::process::monotonic;

use crate::server::shared::Master;

impl Master {
    /// Records a report, and answers with the disks to avoid. The answer uses the previous verdicts, which placement already
    /// follows, so that a writer that leaves such a disk is not sent back to it.
    ///
    /// # Errors
    /// If the report is too large, or does not come from the server's registered directory.
    pub(in crate::server) async fn disk_speed_report(
        &self,
        identity: &Identity,
        report: DiskSpeedReport,
    ) -> Result<Response, WireError> {
        let DiskSpeedReport {
            server,
            incarnation,
            disks,
        } = report;
        self.check_reporter(identity, server, incarnation).await?;
        if disks.len() > DISKS_MAX || disks.iter().any(|speed| speed.samples.len() > DiskSpeed::SAMPLES) {
            let message = format!("the report of disk speeds from chunkserver number {server} exceeds the size limit");
            return Err(WireError::new(ErrorCode::InvalidArgument, message));
        }
        let mut speeds = self.memory.servers.disk_speeds.lock();
        let ids = disks.iter().map(|speed| speed.disk);
        let avoided = ids.filter(|disk| speeds.is_avoided(server, *disk)).collect();
        speeds.record(server, disks, monotonic());
        Ok(Response::AvoidedDisks(avoided))
    }

    /// Updates the verdicts, and returns the chunkservers to avoid as a whole.
    pub(in crate::server) fn judge_disk_speeds(&self) -> BTreeSet<ServerId> {
        let mut speeds = self.memory.servers.disk_speeds.lock();
        speeds.judge(monotonic());
        speeds.avoided_servers()
    }

    /// Describes the slow disks for the health report.
    pub(in crate::server) async fn slow_disks(&self) -> Result<Subjects, WireError> {
        let (rows, memory) = (self.server_rows().await?, &self.memory.servers);
        let slow = Vec::from_iter(memory.disk_speeds.lock().slow());
        let subjects = slow.into_iter().filter_map(|(server, id, slow)| {
            let row = rows.get(server)?;
            let shown = memory
                .disks
                .shown(server, row.name.clone(), row.incarnation, monotonic());
            let disk = shown.disks.iter().find(|disk| disk.disk == Some(id))?;
            let state = if slow.is_avoided {
                "is avoided"
            } else {
                "is being tried again"
            };
            let what = format!(
                "took at least {} times as long as other disks of its kind, and {state}",
                slow.factor
            );
            Some((format!("{}:{}", row.name, disk.directory), what))
        });
        Ok(subjects.collect())
    }
}
