//! The one writer of `member/log-check`.
use parking_lot::Mutex;
use varve_machine::StartError;
use varve_state::layout::DataDir;
use varve_state::log_check::Record;
use varve_vfs::DynFs;

#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) fs: DynFs,
    pub(super) dir: DataDir,
    record: Mutex<Record>,
}

impl Recorder {
    pub(super) fn new(fs: &DynFs, dir: &DataDir, record: Record) -> Self {
        Self {
            fs: fs.clone(),
            dir: dir.clone(),
            record: Mutex::new(record),
        }
    }

    pub(super) fn try_update(&self, change: impl FnOnce(&mut Record)) -> Result<(), StartError> {
        let mut record = self.record.lock();
        let before = *record;
        change(&mut record);
        if *record == before {
            return Ok(());
        }
        record.write(&self.fs, &self.dir)
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Record)) {
        if let Err(error) = self.try_update(change) {
            tracing::warn!(%error, "failed to record the comparison of the log");
        }
    }
}
