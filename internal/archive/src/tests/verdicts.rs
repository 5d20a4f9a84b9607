//! The bases of a member that a quorum has outvoted.
use super::*;

/// Starts a member whose state has `X` for its first entry, `a`, and archives that state.
fn forged(site: &Site) -> Member {
    let member = site.fresh("");
    member.apply("a");
    "X".clone_into(&mut member.toy.entries.lock()[0]);
    member.write("bc");
    member
}

fn outvote(member: &Member) {
    member.toy.is_outvoted.store(true, Relaxed);
    member.idle(2);
}

fn repaired(member: &Member) -> DataDir {
    let mut dir = member.copy();
    "a".clone_into(&mut dir.entries[0]);
    dir
}

fn accept(site: &Site, member: &Member) -> Result<String> {
    let name = format!("{}.outvoted", member.archiver.timeline());
    site.restore(Target::Latest, Some(&name))
}

#[test]
fn an_outvoted_base_is_restored_only_by_its_own_name() {
    let site = Site::new();
    let member = forged(&site);
    assert_eq!(site.latest(), "Xbc");
    assert!(accept(&site, &member).is_err());
    outvote(&member);
    member.write("d");
    assert!(member.archiver.health().is_paused(Pause::Outvoted));
    assert_eq!(member.restorable(), None);
    let name = format!("{}.outvoted", member.archiver.timeline());
    site.assert_fails(Target::Latest, &format!("--timeline {name}"));
    // Automatic restores and repairs pass the history's name.
    let history = site.archive().histories().remove(0);
    assert!(history.ranges.is_empty());
    assert!(site.restore(Target::Latest, Some(&history.name)).is_err());
    assert_eq!(accept(&site, &member).unwrap(), "Xbcd");
    let chain = site.archive().plan(Target::Latest, Some(&name)).unwrap();
    assert_eq!(chain.history().name, name);
    assert!(chain.doubt().is_some());
}

#[test]
fn its_entries_continue_an_older_base_of_another_member() {
    let mut site = Site::new();
    site.fresh("a").idle(2);
    site.writer = Writer::new(1, 2, "b", "token");
    let member = forged(&site);
    assert_eq!(site.latest(), "Xbc");
    outvote(&member);
    member.write("d");
    assert_eq!(site.latest(), "abcd");
    assert_eq!(accept(&site, &member).unwrap(), "Xbcd");
}

#[test]
fn a_verdict_covers_earlier_runs_and_ends_with_a_new_base() {
    let site = Site::new();
    let member = site.start(forged(&site).copy(), "d");
    outvote(&member);
    site.assert_fails(Target::Latest, "no usable base");
    "a".clone_into(&mut member.toy.entries.lock()[0]);
    member.toy.is_outvoted.store(false, Relaxed);
    member.write("ef");
    assert!(!member.archiver.health().is_paused(Pause::Outvoted));
    assert_eq!(member.restorable(), Some(6));
    assert_eq!(site.latest(), "abcdef");

    site.start(member.copy(), "gh");
    assert_eq!(site.restore(Target::Index(6), None).unwrap(), "abcdef");
    site.assert_fails(Target::Index(4), "differed from a quorum's");
}

#[test]
fn a_member_that_stops_without_a_quorum_still_reports_its_verdict() {
    let site = Site::new();
    let member = forged(&site);
    member.toy.is_partitioned.store(true, Relaxed);
    member.toy.is_outvoted.store(true, Relaxed);
    member.archiver.flush().unwrap();
    site.assert_fails(Target::Latest, "no usable base");
}

#[test]
fn the_next_run_reports_a_verdict_that_the_archive_has_missed() {
    for is_seen in [false, true] {
        let site = Site::new();
        let member = forged(&site);
        if is_seen {
            member.toy.is_outvoted.store(true, Relaxed);
            member.archiver.step(Task::Base).unwrap_err();
        } else {
            note_verdict(&member.disk.shared(), Path::new("/")).unwrap();
        }
        site.start(repaired(&member), "de");
        assert_eq!(site.latest(), "abcde");
        site.assert_fails(Target::Index(3), "differed from a quorum's");
    }
}

/// Returns member 2, which has the quorum's data, and member 1, which the operator keeps.
fn overridden(site: &mut Site) -> (Member, Member) {
    let kept = forged(site);
    site.writer = Writer::new(1, 2, "b", "token");
    let dir = DataDir {
        entries: repaired(&kept).entries,
        ..DataDir::default()
    };
    let rejected = site.start(dir, "d");
    outvote(&kept);
    kept.write("d");
    assert_eq!(site.latest(), "abcd");
    kept.toy.rejected.lock().push(2);
    kept.toy.is_outvoted.store(false, Relaxed);
    kept.write("e");
    kept.idle(2);
    (rejected, kept)
}

#[test]
fn an_override_withdraws_the_bases_of_the_removed_members() {
    let mut site = Site::new();
    let (rejected, kept) = overridden(&mut site);
    assert_eq!(site.latest(), "Xbcde");
    let hint = format!("--timeline {}.outvoted", kept.archiver.timeline());
    site.assert_fails(Target::Index(3), &hint);
    assert_eq!(accept(&site, &rejected).unwrap(), "abcde");

    site.writer = Writer::new(1, 3, "c", "token");
    let dir = DataDir {
        entries: kept.copy().entries,
        ..DataDir::default()
    };
    let joined = site.start(dir, "fg");
    joined.idle(2);
    assert_eq!(site.latest(), "Xbcdefg");
    let timelines = read::timeline::load_all(&site.repository()).unwrap();
    let newest = timelines
        .iter()
        .find(|it| it.member_id() == Some(3))
        .unwrap();
    assert_eq!(newest.sound_bases().count(), 1);
    assert!(newest.manifest.as_ref().unwrap().rejected.contains(&2));
}

#[test]
fn an_override_leaves_another_branch_alone() {
    let mut site = Site::new();
    let (rejected, _kept) = overridden(&mut site);
    rejected.write("yz");
    let restored = site.restore(Target::Latest, Some(rejected.archiver.timeline()));
    assert_eq!(restored.unwrap(), "abcdyz");
}

#[test]
fn a_rejected_learner_does_not_prune_the_kept_members_base() {
    let mut site = Site::new();
    site.keep = Duration::from_secs(2);
    let (learner, kept) = overridden(&mut site);
    drop(kept);
    for letter in "efghij".chars() {
        learner.write(&letter.to_string());
        learner.idle(100);
    }
    assert_eq!(site.latest(), "Xbcdefghij");
}

/// Returns member 2, which has the quorum's data and a later entry, and the directory of the outvoted member 1.
fn left_behind(site: &mut Site, has_archived: bool) -> (Member, DataDir) {
    let elsewhere = Site::new();
    let kept = forged(if has_archived { site } else { &elsewhere });
    outvote(&kept);
    let dir = DataDir {
        entries: repaired(&kept).entries,
        ..DataDir::default()
    };
    let own = std::mem::replace(&mut site.writer, Writer::new(1, 2, "b", "token"));
    let rejected = site.start(dir, "de");
    site.writer = own;
    (rejected, kept.copy())
}

fn start_overridden(site: &Site, dir: DataDir, letters: &str) -> Member {
    let member = site.start(dir, "");
    member.toy.rejected.lock().push(2);
    member.write(letters);
    member.idle(2);
    member
}

#[test]
fn an_override_replaces_the_history_that_the_kept_member_was_behind() {
    for has_archived in [false, true] {
        let mut site = Site::new();
        let (rejected, dir) = left_behind(&mut site, has_archived);
        let kept = start_overridden(&site, dir, "y");
        assert_eq!(site.latest(), "Xbcy");
        assert_eq!(site.restore(Target::Index(4), None).unwrap(), "Xbcy");
        let name = rejected.archiver.timeline();
        assert!(site.restore(Target::Latest, Some(name)).is_err());
        assert_eq!(accept(&site, &rejected).unwrap(), "abcde");
        start_overridden(&site, kept.copy(), "z");
        assert_eq!(site.latest(), "Xbcyz");
    }
}

#[test]
fn outvoted_data_from_before_a_fork_continues_on_its_members_branch() {
    let mut site = Site::new();
    let (_rejected, dir) = left_behind(&mut site, true);
    let timelines = site.archive().histories().remove(0).timelines;
    let name = timelines.into_iter().find_map(|it| it.outvoted).unwrap();
    start_overridden(&site, dir, "y");
    assert_eq!(site.restore(Target::Index(4), Some(&name)).unwrap(), "Xbcy");
}

#[test]
fn a_restart_does_not_replace_a_branch_that_has_continued_since_the_override() {
    let mut site = Site::new();
    let (rejected, dir) = left_behind(&mut site, true);
    let kept = start_overridden(&site, dir, "y");
    rejected.write("f");
    start_overridden(&site, kept.copy(), "z");
    let error = site.restore(Target::Latest, None).unwrap_err();
    assert!(matches!(error, ArchiveError::Ambiguous { .. }), "{error}");
}
