//! Prepares the replacement of a database from a peer or from the archive. The old one is not touched.
use varve_archive::{Archive, Chain, Repository, Target};
use varve_state::directory::repair::{Base, Failure, difference};
use varve_state::evidence::{Db, Image, Overlap, Pairing, Restore};

use super::Repair;
use super::case::Case;
use super::survey::{Network, Reached, Response};
use crate::member::copy;

#[derive(Debug, thiserror::Error)]
#[error("failed to apply the WAL to its database: {0}")]
struct CatchUpError(#[source] Failure);

impl Repair<'_> {
    pub(super) fn copy(
        &self,
        case: &mut Case,
        peer: &Reached,
        is_confirmed: bool,
        network: &dyn Network,
    ) -> Result<Image, Failure> {
        let id = case.found.member_id().ok_or("the WAL has no member ID")?;
        self.download(peer, id, network, |image| {
            // The peer may have applied more entries since it was asked, and those could be another history's.
            let common = image.index.min(case.found.commit);
            let anchor = match network.ask(&[vec![peer.url.clone()]], common).pop() {
                Some(Response::Running(peer)) => peer.history.and_then(|history| history.anchor),
                _ => None,
            };
            if anchor.map(|anchor| case.found.scan.compare(anchor))
                != Some(Overlap::EqualTo(common))
            {
                return Err(
                    "the downloaded database is not proven to match this member's WAL".into(),
                );
            }
            // Corruption in one page is no evidence against the other rows, however many peers agree. A comparison, a
            // failed start or an operator rejects the whole database.
            // Without checksums, no row is known to be intact, but a restored database may still be the only copy.
            let found = &case.found;
            let is_rejected = found.local.database == Db::Intact
                || found.is_approved
                || found.local.restore == Restore::None && found.lacks_checksums();
            if !(is_confirmed && is_rejected) {
                self.check_donor(case, &image)?;
            }
            self.catch_up(case, image)
        })
    }

    /// Downloads the other voter's database for a member that has lost WAL entries.
    pub(super) fn copy_partner(
        &self,
        case: &mut Case,
        partner: &Reached,
        network: &dyn Network,
    ) -> Result<Image, Failure> {
        self.download(partner, partner.listed_id(), network, |image| {
            if image.index < case.found.snapshot_index {
                case.contradicts_donor = true;
                return Err("its database is older than this member's Raft snapshot".into());
            }
            if !case.found.local.has_no_data() {
                self.check_donor(case, &image)?;
            }
            copy::mark(&self.fs, &self.dir.snap)?;
            Ok(image)
        })
    }

    fn download(
        &self,
        peer: &Reached,
        id: u64,
        network: &dyn Network,
        accept: impl FnOnce(Image) -> Result<Image, Failure>,
    ) -> Result<Image, Failure> {
        let image = Image::received(network.download(peer, id)?);
        let path = self.image_path(&image);
        // A start would take a rejected file for a snapshot from the leader.
        accept(image).inspect_err(|_| drop(self.fs.remove_file(&path)))
    }

    /// Applies the WAL to a peer's database that is older than this member's was.
    pub(super) fn catch_up(&self, case: &Case, image: Image) -> Result<Image, Failure> {
        copy::mark(&self.fs, &self.dir.snap)?;
        if image.index >= case.found.target.0 {
            return Ok(image);
        }
        self.replay(&case.found, Base::Peer(&image))
            .map_err(|error| CatchUpError(error).into())
    }

    /// Members share an archive, so its base snapshot can be another member's database.
    pub(super) fn rebuild_from_archive(&self, case: &mut Case) -> Result<Image, Failure> {
        let image = self.replay(&case.found, Base::Archive(&mut self.plan_archive(case)?))?;
        self.check_donor(case, &image)?;
        if !case.peers.is_empty() {
            copy::mark(&self.fs, &self.dir.snap)?;
        }
        Ok(image)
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
        let cluster_id = format!("{:x}", case.found.cluster_id().unwrap_or_default());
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
        let target = Target::Index(history.latest.index.min(case.found.commit));
        Ok(archive.plan(target, Some(&history.name))?)
    }

    fn check_donor(&self, case: &mut Case, image: &Image) -> Result<(), Failure> {
        // An operator has given up this database, which differs from any source because it has another history.
        if case.found.is_approved && case.found.pairing == Pairing::Foreign {
            return Ok(());
        }
        if let Some(what) = difference(&case.found.database, &self.image_path(image))? {
            case.contradicts_donor = true;
            return Err(format!(
                "its database differs from the intact part of this member's in {what}"
            )
            .into());
        }
        Ok(())
    }
}
