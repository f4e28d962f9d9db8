//! The cache's format, keys, permissions and removal.

use std::os::unix::fs::PermissionsExt as _;

use fieldmark_fl::head::{Head, Linear, Projection};
use fieldmark_protocol::RecordId;
use fieldmark_protocol::task::Task;

use super::*;

fn base(release: u8) -> Base {
    let task = Task::example().with_statistics(&[RecordId::new([release; 32])], &["clean", "dark"], 100);
    Base {
        improvement: None,
        trainable: Trainable::Head(Head {
            projection: Projection::new(vec![0.0; 2], vec![1.0, 0.0, 0.0, 1.0]).unwrap(),
            linear: Linear::new(vec![0.0; 4], vec![0.0; 2]).unwrap(),
        }),
        labels: vec!["no".into(), "yes".into()],
        statistics: task.statistics,
    }
}

fn dataset(home: &Path, version: &str) -> Dataset {
    let path = home.join(format!("{version}.csv"));
    fs::write(&path, version).unwrap();
    Dataset {
        name: "tickets".into(),
        source: "tickets".into(),
        version: version.into(),
        path: path.to_str().unwrap().into(),
        ..Dataset::default()
    }
}

fn records() -> Vec<Record> {
    let record = |views, label, group, held_out: bool| Record {
        person: None,
        views,
        label,
        group,
        held_out,
        truncated: !held_out,
    };
    vec![
        record(
            vec![Some(vec![0.6, -0.8]), None],
            Some(Label::Class(1)),
            Some(3),
            true,
        ),
        record(
            vec![None, Some(vec![0.0, 0.0])],
            Some(Label::Value(-2.5)),
            None,
            false,
        ),
        record(
            vec![Some(vec![1.0, 0.0]), Some(vec![0.0, 1.0])],
            None,
            None,
            false,
        ),
    ]
}

fn filled(home: &Path, dataset: &Dataset, mode: Mode) -> Cache {
    let cache = Cache::new(home, &base(1), dataset, mode);
    cache.write(Stamp::new(dataset, None), &records()).unwrap();
    cache
}

#[test]
fn records_are_read_back_and_only_the_owner_has_access() {
    let home = tempfile::tempdir().unwrap();
    let data = dataset(home.path(), "a");
    let cache = filled(home.path(), &data, Mode::Isolated);
    assert_eq!(cache.read(), Some((Stamp::new(&data, None), records())));
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&cache.directory), mode(&cache.path())), (0o700, 0o600));
    assert_eq!(fs::read_dir(&cache.directory).unwrap().count(), 1);
    assert_eq!(cache.path().metadata().unwrap().len(), 104 + 3 * 31);
}

#[test]
fn a_damaged_cache_counts_as_missing() {
    let home = tempfile::tempdir().unwrap();
    let cache = filled(home.path(), &dataset(home.path(), "a"), Mode::Isolated);
    let intact = fs::read(cache.path()).unwrap();
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped[..], &intact[..at]] {
            fs::write(cache.path(), damaged).unwrap();
            assert!(cache.stamp().is_none() && cache.read().is_none(), "byte {at}");
        }
    }
}

#[test]
fn a_cache_is_never_read_for_another_mode_release_dataset_or_limit() {
    let directory = tempfile::tempdir().unwrap();
    let (home, data) = (directory.path(), dataset(directory.path(), "a"));
    let trusted = filled(home, &data, Mode::Trusted);
    let of_base = |change: fn(&mut Base)| {
        let mut base = base(1);
        change(&mut base);
        Cache::new(home, &base, &data, Mode::Trusted)
    };
    let of_dataset = |change: fn(&mut Dataset)| {
        let mut data = data.clone();
        change(&mut data);
        Cache::new(home, &base(1), &data, Mode::Trusted)
    };
    for other in [
        Cache::new(home, &base(1), &data, Mode::Isolated),
        Cache::new(home, &base(2), &data, Mode::Trusted),
        of_base(|base| base.statistics.slices.reverse()),
        of_base(|base| base.statistics.extra.text_bytes_max = 100),
        of_base(|base| base.statistics.extra.pixels_max = 100),
        of_base(|base| base.statistics.extra.plans_by_size = true),
        of_base(|base| base.improvement = Some(Default::default())),
        of_dataset(|data| data.source = "other".into()),
        of_dataset(|data| data.version = "b".into()),
        of_dataset(|data| data.reading = r#"{"label":"priority"}"#.into()),
    ] {
        assert!(!other.path().exists());
        // The checksum is keyed, so renaming the file does not help.
        fs::copy(trusted.path(), other.path()).unwrap();
        assert_eq!(other.stamp(), None);
    }
    assert!(of_dataset(|data| data.name = "renamed".into()).stamp().is_some());
}

#[test]
fn caches_are_removed_when_their_dataset_is_replaced_or_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    let [kept, replaced, deleted] = ["a", "b", "c"].map(|version| dataset(home, version));
    let caches = [&kept, &replaced, &deleted].map(|data| filled(home, data, Mode::Isolated));
    fs::create_dir_all(caches[1].checkpoints().join("run")).unwrap();
    fs::remove_file(&deleted.path).unwrap();
    keep_only(home, &[kept.clone(), deleted]);
    assert_eq!(caches.map(|cache| cache.path().exists()), [true, false, false]);
    assert_eq!(fs::read_dir(home.join(DIRECTORY)).unwrap().count(), 1);
}

#[test]
fn a_stamp_covers_every_image_of_a_directory() {
    let photos = tempfile::tempdir().unwrap();
    let cats = photos.path().join("cat");
    fs::create_dir(&cats).unwrap();
    fs::write(cats.join("17.jpg"), "pixels").unwrap();
    std::os::unix::fs::symlink(photos.path(), cats.join("loop")).unwrap();
    let data = Dataset {
        path: photos.path().to_str().unwrap().into(),
        ..Dataset::default()
    };
    let stamp = Stamp::new(&data, None);
    fs::write(photos.path().join(".DS_Store"), "").unwrap();
    assert!(stamp.is_current(&data));
    fs::remove_file(cats.join("17.jpg")).unwrap();
    assert!(!stamp.is_current(&data));
}
