//! Tests of `catalogue`: what a caller notices.

use fieldmark_protocol::machine::{Batch, Store as _};

use super::*;
use crate::names;
use crate::store::MemoryStore;
use crate::testing::{Item, Signer, deliver};

/// Two authors; the first published digits 1 and 2 and faces 1, and withdrew digits 2.
struct Shelf {
    store: MemoryStore,
    ada: Signer,
    bob: Signer,
    digits_1: RecordId,
    digits_2: RecordId,
    faces: RecordId,
    bobs_digits: RecordId,
}

fn shelf() -> Shelf {
    let (mut ada, mut bob) = (Signer::identity(1), Signer::identity(2));
    let mut records = vec![ada.profile("Ada"), bob.profile("Bob")];
    let releases = [
        ada.release("digits", "1.0"),
        ada.release("digits", "2.0"),
        ada.release("faces", "1.0"),
        bob.release("digits", "1.0"),
    ];
    let [digits_1, digits_2, faces, bobs_digits] = releases.clone().map(|r| r.id());
    records.extend(releases);
    records.push(ada.withdraw(digits_2));
    records.push(bob.withdraw(digits_1));
    let mut store = MemoryStore::new();
    deliver(
        &mut store,
        &records.into_iter().map(Item::Record).collect::<Vec<_>>(),
    );
    Shelf {
        store,
        ada,
        bob,
        digits_1,
        digits_2,
        faces,
        bobs_digits,
    }
}

fn ids(views: &[ReleaseView]) -> Vec<RecordId> {
    views.iter().map(|view| view.id).collect()
}

#[test]
fn releases_are_listed_newest_first_and_by_author() {
    let shelf = shelf();
    let expected = [shelf.bobs_digits, shelf.faces, shelf.digits_2, shelf.digits_1];
    assert_eq!(ids(&all(&shelf.store).unwrap()), expected);
    assert_eq!(super::ids(&shelf.store).unwrap(), expected);
    assert_eq!(count(&shelf.store).unwrap(), 4);
    assert_eq!(
        ids_by_author(&shelf.store, &shelf.bob.author).unwrap(),
        [shelf.bobs_digits]
    );
    assert_eq!(by_author(&shelf.store, &shelf.ada.author).unwrap().len(), 3);
}

#[test]
fn only_the_author_withdraws_a_release() {
    let shelf = shelf();
    assert!(
        release(&shelf.store, &shelf.digits_2)
            .unwrap()
            .unwrap()
            .withdrawn
            .is_some()
    );
    assert!(
        release(&shelf.store, &shelf.digits_1)
            .unwrap()
            .unwrap()
            .withdrawn
            .is_none()
    );
}

#[test]
fn a_name_means_the_newest_release_that_is_not_withdrawn() {
    let shelf = shelf();
    let means = |text: &str| resolve(&shelf.store, text).unwrap();
    assert_eq!(means("faces"), shelf.faces);
    assert_eq!(means("ada/digits"), shelf.digits_1);
    assert_eq!(means("Ada/digits@2.0"), shelf.digits_2);
    assert_eq!(
        means(&format!("{}/digits@1.0", shelf.bob.author.short())),
        shelf.bobs_digits
    );
    assert_eq!(means(&shelf.digits_2.to_string()), shelf.digits_2);
    for digits in [6, 7, 63] {
        assert_eq!(
            means(&shelf.faces.to_string().to_uppercase()[..digits]),
            shelf.faces
        );
    }
}

#[test]
fn a_variant_is_found_by_its_version_alone() {
    let mut shelf = shelf();
    let child = |shelf: &mut Shelf, version: &str| {
        let mut release = crate::testing::release("faces", version);
        release.parent = Some(shelf.faces);
        let record = shelf
            .ada
            .sign(fieldmark_protocol::Kind::Release, release.encode());
        deliver(&mut shelf.store, &[Item::Record(record.clone())]);
        record.id()
    };
    let int8 = child(&mut shelf, "1.0+int8");
    assert_eq!(resolve(&shelf.store, "faces").unwrap(), shelf.faces);
    assert_eq!(resolve(&shelf.store, "faces@1.0+int8").unwrap(), int8);
    // Whoever fetched the variant means it, until they ask for the newest.
    hold(&mut shelf, int8);
    assert_eq!(resolve(&shelf.store, "faces").unwrap(), int8);
    assert_eq!(newest(&shelf.store, "faces").unwrap(), shelf.faces);
    // A `+` after another version than the parent's makes no variant.
    let later = child(&mut shelf, "1.0.1+build7");
    assert_eq!(newest(&shelf.store, "faces").unwrap(), later);
}

#[test]
fn a_name_of_several_authors_is_refused_with_words_that_are_exact() {
    let shelf = shelf();
    for text in ["digits", "digits@1.0"] {
        let error = resolve(&shelf.store, text).unwrap_err();
        let ResolveError::SeveralAuthors { candidates, .. } = &error else {
            panic!("{text}: {error}")
        };
        assert_eq!(candidates.len(), 2);
        let exact = format!("{}/digits@1.0", shelf.bob.author.fingerprint());
        assert!(error.to_string().contains(&format!("{exact} (Bob)")), "{error}");
        assert_eq!(resolve(&shelf.store, &exact).unwrap(), shelf.bobs_digits);
    }
}

/// Has the shelf's node hold a release, as after a pull.
fn hold(shelf: &mut Shelf, id: RecordId) {
    let mut batch = Batch::new();
    names::take(&mut batch, &release(&shelf.store, &id).unwrap().unwrap());
    shelf.store.commit(&batch).unwrap();
}

#[test]
fn a_name_means_what_is_held_whatever_others_publish() {
    let mut shelf = shelf();
    let digits_2 = shelf.digits_2;
    hold(&mut shelf, digits_2);
    let newer = [
        shelf.ada.release("digits", "3.0"),
        shelf.bob.release("digits", "2.0"),
    ];
    let [digits_3, bobs_2] = newer.clone().map(|record| record.id());
    deliver(&mut shelf.store, &newer.map(Item::Record));
    let means = |text: &str| resolve(&shelf.store, text).unwrap();
    // Its author withdrew it, and it is held all the same.
    for held in ["digits", "digits@2.0", "ada/digits"] {
        assert_eq!(means(held), shelf.digits_2, "{held}");
    }
    assert_eq!(means("digits@1.0"), shelf.digits_1);
    assert_eq!(means("bob/digits@2.0"), bobs_2);
    assert_eq!(means("bob/digits"), bobs_2);
    // Whoever wants the newest gets that of the same author, and exactly what is named.
    let newest = |text: &str| newest(&shelf.store, text).unwrap();
    assert_eq!(newest("digits"), digits_3);
    assert_eq!(newest("bob/digits"), bobs_2);
    for exact in ["digits@2.0", &shelf.digits_2.to_string()] {
        assert_eq!(newest(exact), shelf.digits_2);
    }
    let shown = |id: RecordId| {
        let view = release(&shelf.store, &id).unwrap().unwrap();
        shortest(&shelf.store, &view).unwrap()
    };
    assert_eq!(shown(shelf.digits_2), "digits");
    assert_eq!(shown(digits_3), "digits@3.0");
    assert_eq!(
        shown(bobs_2),
        format!("{}/digits@2.0", shelf.bob.author.fingerprint())
    );
}

#[test]
fn an_owners_own_release_goes_before_those_of_others() {
    let mut shelf = shelf();
    let mut batch = Batch::new();
    names::set_owner(&mut batch, &shelf.bob.author);
    shelf.store.commit(&batch).unwrap();
    for text in ["digits", "digits@1.0"] {
        assert_eq!(resolve(&shelf.store, text).unwrap(), shelf.bobs_digits);
    }
}

#[test]
fn words_that_were_never_taken_go_to_the_best_that_is_held() {
    let mut shelf = shelf();
    let share_out = |shelf: &mut Shelf, held: &[RecordId]| {
        let views = held.iter().map(|id| release(&shelf.store, id).unwrap().unwrap());
        let (views, mut batch) = (views.collect(), Batch::new());
        names::share_out(&shelf.store, &mut batch, views, &shelf.bob.author).unwrap();
        shelf.store.commit(&batch).unwrap();
    };
    let means = |shelf: &Shelf, text: &str| resolve(&shelf.store, text).unwrap();
    let all = [shelf.digits_1, shelf.digits_2, shelf.bobs_digits];
    share_out(&mut shelf, &all[..2]);
    assert_eq!(means(&shelf, "digits"), shelf.digits_1);
    // Words that were taken stay with who has them, also where the owner has one.
    share_out(&mut shelf, &all);
    assert_eq!(means(&shelf, "digits"), shelf.digits_1);
    assert_eq!(means(&shelf, "bob/digits"), shelf.bobs_digits);
    let mut batch = Batch::new();
    names::give_up(&shelf.store, &mut batch, &shelf.digits_1).unwrap();
    shelf.store.commit(&batch).unwrap();
    share_out(&mut shelf, &all[1..]);
    assert_eq!(means(&shelf, "digits"), shelf.bobs_digits);
}

#[test]
fn a_typo_is_told_what_it_may_have_been_meant_to_be() {
    let shelf = shelf();
    let error = |text: &str| resolve(&shelf.store, text).unwrap_err().to_string();
    assert!(error("digist").ends_with("did you mean 'digits'?"));
    assert!(error("qwen3:8b").contains("`fieldmark evaluate`"));
    assert!(error("faces@9").ends_with("did you mean 'faces@1.0'?"));
    let by_others = format!("did you mean '{}/faces@1.0'?", shelf.ada.author.fingerprint());
    assert!(error("bob/faces").ends_with(&by_others));
    assert!(error("kittens").contains("wait until this node has synced it"));
}

#[test]
fn what_is_unknown_or_too_short_is_not_guessed() {
    let shelf = shelf();
    let short = shelf.faces.to_string()[..5].to_owned();
    for text in [
        "nothing",
        "",
        "carol/digits",
        "faces@9",
        short.as_str(),
        "é",
        "a/b/c@d@e",
    ] {
        let error = resolve(&shelf.store, text).unwrap_err();
        assert!(matches!(error, ResolveError::NotFound { .. }), "{text}: {error}");
    }
}
