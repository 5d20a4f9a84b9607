//! Corrupts files and injects I/O errors.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use memchr::memmem;
use varve_testkit::Process;

use super::{DEADLINE, LONG_WAIT, World, require, skip};
use crate::files;
use crate::finding::Case;
use crate::member::Program;
use crate::plan::{File, Harm, Name, Part, Shutdown};
use crate::record::{self, Write};

const SECTOR: usize = 512;
const SHORT_OUTAGE: Duration = Duration::from_secs(1);
const READS: &str = "read,pread64,readv,preadv,preadv2";
const WRITES: &str = "write,pwrite64,writev,pwritev,pwritev2,fsync,fdatasync";

impl World {
    pub(super) fn damage(&mut self, harms: &[(Name, Harm)], stop: Option<Shutdown>) -> Result<()> {
        let mut names: Vec<_> = harms.iter().map(|(name, _)| *name).collect();
        names.dedup();
        let names = self.existing(&names)?;
        if let Some(how) = stop {
            self.stop_all(&names, how)?;
        }
        for (name, harm) in harms {
            let result = self.harm(*name, *harm);
            self.tolerate_skip(result)?;
        }
        if stop.is_some() {
            self.each(&names, Self::start)
        } else {
            Ok(())
        }
    }

    fn harm(&mut self, name: Name, harm: Harm) -> Result<()> {
        let member = self.active(name)?;
        require(
            member.config.program == Program::Server && !member.disk.has_fault(),
            "the member runs etcd, or its disk has another fault",
        )?;
        self.copies = None;
        match harm {
            Harm::FlipValue(at) => {
                let value = record::value(self.stored_write(name, at)?);
                let mut flipped = value.clone().into_bytes();
                flipped[value.len() / 2] ^= 1;
                let places = self.find(name, File::Database, &value)?;
                self.note_damage(name, File::Database)?;
                places
                    .iter()
                    .try_for_each(|(path, offset)| files::overwrite(path, *offset, &flipped))?;
            }
            Harm::ForgeValue(at) => self.forge(name, at)?,
            Harm::CutWal(at) => {
                let value = record::value(self.stored_write(name, at)?);
                let (path, offset) = self.find(name, File::Wal, &value)?.remove(0);
                let from = (offset + value.len()).next_multiple_of(SECTOR);
                // After a kill, it is a matter of timing which of the lost writes the database has.
                let case = if self.members[&name].contents.killed {
                    self.torn_log(name)
                } else {
                    Case::LostLog
                };
                self.note_lost_log(name, case);
                files::overwrite(
                    &path,
                    from,
                    &vec![0; files::read(&path).len().saturating_sub(from)],
                )?;
            }
            Harm::FlipBit(kind, at) => {
                let (path, bytes) = self.choose_file(name, kind, at)?;
                self.member(name).contents.harm.database_torn |= kind == File::Database;
                let mut used = (0..bytes.len()).filter(|offset| bytes[*offset] != 0);
                let index = percent(used.clone().count(), at);
                let offset = used.nth(index).unwrap_or_default();
                files::overwrite(&path, offset, &[bytes[offset] ^ (1 << (at % 8))])?;
            }
            Harm::Truncate(kind, at) => {
                let (path, bytes) = self.choose_file(name, kind, at)?;
                self.member(name).contents.harm.database_torn |= kind == File::Database && at > 0;
                fs::File::options()
                    .write(true)
                    .open(path)?
                    .set_len(percent(bytes.len(), at) as u64)?;
            }
        }
        Ok(())
    }

    fn forge(&mut self, name: Name, at: u8) -> Result<()> {
        let member = &self.members[&name];
        require(
            member.running.is_none() && member.contents.is_intact(),
            "only the intact database of a stopped member is forged",
        )?;
        let write = self.stored_write(name, at)?;
        let forged = record::forged_value(write, name);
        self.convert(name, "btree")?;
        for (path, offset) in self.find(name, File::Database, &record::value(write))? {
            files::overwrite(&path, offset, forged.as_bytes())?;
        }
        let member = self.member(name);
        files::delete(&member.disk.snap.join("db.sums"))?;
        (member.contents.harm.forged, member.contents.checksummed) = (true, false);
        let history = member.history();
        self.history(history).forgeries.insert((write, forged));
        self.note_harm(name, Some(Case::Forgery));
        self.convert(name, "lsm")
    }

    fn stored_write(&self, name: Name, at: u8) -> Result<Write> {
        let contents = &self.members[&name].contents;
        // The callers search the files, so a write that is probably there will do.
        let writes = match &contents.last_read {
            Some((_, served)) if contents.extent.at_least.is_empty() => served,
            _ => &contents.extent.at_least,
        };
        let write = writes.iter().nth(percent(writes.len(), at));
        write
            .copied()
            .ok_or_else(|| skip("the member is not known to have any write"))
    }

    /// Every place at which `value` is stored in files of one kind.
    fn find(&self, name: Name, kind: File, value: &str) -> Result<Vec<(PathBuf, usize)>> {
        let mut places = Vec::new();
        for path in self.members[&name].disk.files(kind) {
            places.extend(
                memmem::find_iter(&files::read(&path), value).map(|offset| (path.clone(), offset)),
            );
        }
        require(!places.is_empty(), "the value is not in the file")?;
        Ok(places)
    }

    /// Returns a file that the caller is about to damage, and its contents.
    fn choose_file(&mut self, name: Name, kind: File, at: u8) -> Result<(PathBuf, Vec<u8>)> {
        let paths = self.members[&name].disk.files(kind).into_iter();
        let mut found: Vec<_> = paths
            .map(|path| (path.clone(), files::read(&path)))
            .collect();
        found.retain(|(_, bytes)| !bytes.is_empty());
        require(!found.is_empty(), "there is no such file")?;
        self.note_damage(name, kind)?;
        let index = if kind == File::Snapshot {
            found.len() - 1
        } else {
            usize::from(at) % found.len()
        };
        Ok(found.swap_remove(index))
    }

    /// Damage to both a database and its checksums would be a forgery that the model does not know, so it is skipped.
    fn note_damage(&mut self, name: Name, kind: File) -> Result<()> {
        let contents = &mut self.member(name).contents;
        match kind {
            File::Wal => {
                self.note_lost_log(name, self.torn_log(name));
                return Ok(());
            }
            File::Database => {
                require(contents.checksummed, "the database has no checksums yet")?;
                contents.harm.database = true;
            }
            File::Auxiliary => {
                require(!contents.harm.database, "the database is damaged")?;
                (contents.harm.auxiliary, contents.checksummed) = (true, false);
            }
            File::Snapshot => contents.harm.database_lost = true,
        }
        self.note_harm(name, (kind == File::Snapshot).then_some(Case::LostDatabase));
        Ok(())
    }

    /// The case for a loss of WAL entries that cannot be reproduced on etcd. If the other members are an intact
    /// quorum, it does not matter which entries are lost.
    fn torn_log(&self, name: Name) -> Case {
        let history = self.members[&name].history();
        let mut intact = self.select(|member| {
            member.history() == history && member.is_awake() && member.contents.is_intact()
        });
        intact.retain(|other| *other != name);
        if intact.len() >= self.history(history).quorum() {
            Case::LostLog
        } else {
            Case::TornLog
        }
    }

    /// Uses strace, which unlike `LD_PRELOAD` also works on etcd and on static builds.
    pub(super) fn inject_errors(
        &mut self,
        names: &[Name],
        part: Part,
        writes: bool,
        long: bool,
    ) -> Result<()> {
        let calls = if writes { WRITES } else { READS };
        let mut tracers = Vec::new();
        self.reap()?;
        for name in self.existing(names)? {
            let member = &self.members[&name];
            let paths = files::list(member.disk.dir(part));
            // Without a path, strace would fail the calls on every file and socket.
            let Some(running) = member
                .running
                .as_ref()
                .filter(|running| !running.is_frozen && !paths.is_empty())
            else {
                self.tolerate_skip(Err(skip(format_args!(
                    "{name} is not running on such files"
                ))))?;
                continue;
            };
            let mut command = Command::new("strace");
            command
                .args([
                    "-f",
                    "-s0",
                    "-e",
                    "signal=none",
                    "-p",
                    &running.process.id().to_string(),
                ])
                .args([
                    format!("--trace={calls}"),
                    format!("--inject={calls}:error=EIO"),
                ])
                .args(
                    paths
                        .iter()
                        .map(|path| format!("--trace-path={}", path.display())),
                );
            let mut tracer = Process::spawn(&mut command, self.dir.join(format!("{name}.strace")))?;
            let attached = tracer.wait_for_output(DEADLINE, "attached");
            self.reap()?;
            ensure!(
                attached.is_ok() || self.members[&name].running.is_none(),
                "failed to attach strace to {name}: {}",
                tracer.output()
            );
            tracers.push(tracer);
        }
        if !tracers.is_empty() {
            self.wait(if long { LONG_WAIT } else { SHORT_OUTAGE });
        }
        for mut tracer in tracers {
            // Dropping the handle kills strace, which also detaches it.
            drop(tracer.stop(SHORT_OUTAGE));
        }
        Ok(())
    }
}

fn percent(length: usize, at: u8) -> usize {
    length * usize::from(at.min(99)) / 100
}
