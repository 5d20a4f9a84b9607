//! Prepares the replacement of a database: from a peer, from the WAL, or from the archive. The old one is not touched.
use std::error::Error;
use std::path::{Path, PathBuf};

use varve_archive::{Archive, Chain, Repository, Target};
use varve_proto::raftpb::Entry;
use varve_state::Rebuild;
use varve_vfs::durable;

use super::Repair;
use super::case::Case;
use super::cross_check::{self, Verdict};
use super::donor_check::difference;
use super::evidence::{Db, Source};
use super::grants::{self, AMBIGUOUS};
use super::image::Image;
use super::survey::{Network, Reached, Response};
use crate::member::copy;
use crate::member::history::Overlap;
use crate::member::lease_ttl::lease_min_ttl_seconds;

type Failure = Box<dyn Error + Send + Sync>;

/// The state that the WAL's entries are applied to.
enum Base<'a> {
    Empty,
    Peer(&'a Image),
    Archive(&'a mut Chain),
}

impl Repair<'_> {
    pub(super) fn copy(
        &self,
        case: &mut Case,
        peer: &Reached,
        is_confirmed: bool,
        network: &dyn Network,
    ) -> Result<Image, String> {
        let id = case.member_id().ok_or("the WAL has no member ID")?;
        let image = Image::received(network.download(peer, id)?);
        let path = self.image_path(&image);
        // The peer may have applied more entries since it was asked, and those could be another history's.
        let common = image.index.min(case.commit);
        let responses = network.ask(&[vec![peer.url.clone()]], common);
        let anchor = match responses.first() {
            Some(Response::Running(peer)) => {
                peer.history.as_ref().and_then(|history| history.anchor)
            }
            _ => None,
        };
        let result =
            if anchor.map(|anchor| case.scan.compare(anchor)) == Some(Overlap::EqualTo(common)) {
                let checked = if is_confirmed {
                    Ok(())
                } else {
                    check_donor(case, &path)
                };
                checked.and_then(|()| self.catch_up(case, image))
            } else {
                Err("the downloaded database is not proven to match this member's WAL".to_owned())
            };
        if result.is_err() {
            // A start would take it for a snapshot from the leader.
            drop(self.fs.remove_file(&path));
        }
        result
    }

    /// Applies the WAL to a peer's database that is older than this member's was.
    pub(super) fn catch_up(&self, case: &Case, image: Image) -> Result<Image, String> {
        copy::mark(&self.fs, &self.dir.snap).map_err(|error| error.to_string())?;
        if image.index >= case.target.0 {
            return Ok(image);
        }
        self.replay(case, Base::Peer(&image))
            .map_err(|error| format!("failed to apply the WAL to its database: {error}"))
    }

    pub(super) fn rebuild(&self, case: &mut Case, source: Source) -> Result<Image, String> {
        match source {
            Source::Wal => self
                .replay_checked(case)
                .map_err(|error| format!("WAL: {error}")),
            Source::Archive => self
                .replay_archive(case)
                .map_err(|error| format!("archive: {error}")),
        }
    }

    /// Members share an archive, so its base snapshot can be another member's database.
    fn replay_archive(&self, case: &mut Case) -> Result<Image, Failure> {
        let image = self.replay(case, Base::Archive(&mut self.plan_archive(case)?))?;
        check_donor(case, &self.scratch_database())?;
        if !case.peers.is_empty() {
            copy::mark(&self.fs, &self.dir.snap)?;
        }
        Ok(image)
    }

    fn replay_checked(&self, case: &Case) -> Result<Image, Failure> {
        // A failed start leaves an empty database in place of a missing one.
        if case.local.database == Db::Empty {
            return self.replay(case, Base::Empty);
        }
        if grants::depend_on_order(&case.scan.entries) {
            return Err(format!(
                "{AMBIGUOUS}; if only this release has run on it, and {}",
                case.override_advice()
            )
            .into());
        }
        let check = || {
            let rebuilt = self.scratch_database();
            let reason = match cross_check::compare(&case.database, &rebuilt)? {
                // Another release may have applied the same entries differently.
                Verdict::Same => {
                    return difference(&case.database, &rebuilt)?.map_or(Ok(()), |what| {
                        Err(format!(
                            "its replay differs from the intact part of the database in {what}"
                        )
                        .into())
                    });
                }
                Verdict::Unproven => {
                    "too little of the database is readable to compare it with the WAL"
                }
                Verdict::Different => {
                    "the database is corrupt in several places, or has data from before the WAL's first entry"
                }
            };
            Err(Failure::from(format!(
                "{reason}; {}",
                case.override_advice()
            )))
        };
        if case.is_target_current {
            let image = self.replay(case, Base::Empty)?;
            return check().map(|()| image);
        }
        // The image ends before the old database does, so the comparison needs a longer replay.
        let scratch = self.empty_scratch()?;
        let last = case.scan.entries.last().map_or(0, |entry| entry.index);
        self.rebuild_to(&scratch, &case.scan.entries, last)
            .run(None)?;
        check()?;
        self.replay(case, Base::Empty)
    }

    fn empty_scratch(&self) -> Result<PathBuf, Failure> {
        self.remove_scratch()?;
        durable::create_dir_all(&*self.fs, &self.scratch(), 0o700)?;
        Ok(self.scratch())
    }

    fn rebuild_to<'a>(&'a self, dir: &'a Path, entries: &'a [Entry], index: u64) -> Rebuild<'a> {
        Rebuild {
            fs: &self.fs,
            dir,
            entries,
            index,
            max_learners: self.config.max_learners,
            lease_min_ttl_seconds: lease_min_ttl_seconds(self.config),
        }
    }

    fn replay(&self, case: &Case, base: Base<'_>) -> Result<Image, Failure> {
        let scratch = self.empty_scratch()?;
        let chain = match base {
            Base::Empty => None,
            Base::Peer(image) => {
                self.fs
                    .rename(&self.image_path(image), &self.scratch_database())?;
                None
            }
            Base::Archive(chain) => Some(chain),
        };
        let (entries, (index, members)) = (&case.scan.entries, &case.target);
        let entries = &entries[..entries.partition_point(|entry| entry.index <= case.commit)];
        let rebuild = self.rebuild_to(&scratch, entries, *index);
        rebuild.run_to_members(chain, members)?;
        self.fs.sync_dir(&scratch)?;
        Ok(Image::rebuilt(*index))
    }

    /// The newest point of this member's own history that its WAL knows to be committed.
    fn plan_archive(&self, case: &Case) -> Result<Chain, Failure> {
        let url = &self
            .config
            .archive
            .as_ref()
            .ok_or("--archive is not set")?
            .url;
        let archive =
            Archive::read(Repository::for_reading(url)?.with_keys(self.config.archive_keys()?))?;
        let mut histories = archive.histories();
        let cluster_id = format!("{:x}", case.cluster_id().unwrap_or_default());
        histories.retain(|history| {
            history.superseded_by.is_none() && history.cluster_id.as_ref() == Some(&cluster_id)
        });
        let [history] = &histories[..] else {
            let found = histories.len();
            return Err(format!(
                "expected one current history of cluster {cluster_id}, found {found}"
            )
            .into());
        };
        Ok(archive.plan(
            Target::Index(history.latest.index.min(case.commit)),
            Some(&history.name),
        )?)
    }
}

fn check_donor(case: &mut Case, file: &Path) -> Result<(), String> {
    if let Some(what) = difference(&case.database, file).map_err(|error| error.to_string())? {
        case.contradicts_donor = true;
        return Err(format!(
            "its database differs from the intact part of this member's in {what}"
        ));
    }
    Ok(())
}
