//! Finds identities by name or fingerprint. Anyone can choose any name, so a shared name is never resolved by guessing.

use fieldmark_protocol::PublicKey;
use fieldmark_protocol::machine::{Read, StoreError};

use crate::catalogue::ResolveError;
use crate::catalogue::resolve::{CANDIDATES_MAX, names_author, prefix_bytes};
use crate::index::{self, Index};

/// Most identities with one name that are read.
const NAMESAKES_READ_MAX: usize = 64;

/// Lower-case letters that look like a Latin letter. Capitals count, because names are compared in lower case.
const LOOK_ALIKES: [(char, &str); 23] = [
    ('a', "аαɑàáâãäåāą"),
    ('b', "вьβ"),
    ('c', "сϲçćč"),
    ('d', "ԁďđ"),
    ('e', "еёεèéêëēęě"),
    ('g', "ɡğ"),
    ('h', "нһη"),
    ('j', "јϳ"),
    ('k', "кκ"),
    ('l', "1i|іїӏιıìíîïīł"),
    ('m', "мμ"),
    ('n', "ñńň"),
    ('o', "0оοòóôõöøō"),
    ('p', "рρ"),
    ('q', "ԛ"),
    ('r', "гř"),
    ('s', "ѕśšş"),
    ('t', "тτť"),
    ('u', "ùúûüūů"),
    ('v', "νѵ"),
    ('x', "хχ"),
    ('y', "уυγýÿ"),
    ('z', "ζźżž"),
];

/// A name without case, punctuation and common look-alike characters. It is part of an index key, so a change needs a new layout.
pub(crate) fn skeleton(name: &str) -> String {
    let latin = |letter: char| {
        let found = LOOK_ALIKES.iter().find(|(_, others)| others.contains(letter));
        found.map_or(letter, |(latin, _)| *latin)
    };
    let letters = name.chars().flat_map(char::to_lowercase).map(latin);
    let letters: String = letters.filter(|letter| letter.is_alphanumeric()).collect();
    letters.replace("rn", "m").replace("vv", "w")
}

/// Whether two names are the same, apart from case, punctuation and common look-alike characters.
#[must_use]
pub fn look_alike(one: &str, other: &str) -> bool {
    skeleton(one) == skeleton(other)
}

/// The identities that have ever published this name or a similar-looking one, by key; at most `limit`.
///
/// # Errors
/// [`StoreError`] when the store fails or is damaged.
pub fn namesakes(store: &dyn Read, name: &str, limit: usize) -> Result<Vec<PublicKey>, StoreError> {
    let skeleton = skeleton(name);
    let hits = index::hits(store, Index::ProfilesByName, &[skeleton.as_bytes(), &[0]], limit)?;
    hits.iter().map(|hit| hit.part(skeleton.len() + 2)).collect()
}

/// Whether `text` is an identity's fingerprint or, ignoring case, its name. A fingerprint never matches a name.
#[must_use]
pub fn matches(text: &str, key: &PublicKey, name: Option<&str>) -> bool {
    let lowercase = text.to_lowercase();
    match PublicKey::is_fingerprint(text) {
        true => key.to_string().starts_with(&lowercase),
        false => name.is_some_and(|name| name.to_lowercase() == lowercase),
    }
}

/// The identity that `text` means: its published name, its fingerprint, or the start of its key. A whole key needs no record.
///
/// # Errors
/// [`ResolveError`] when no identity fits, or several do.
pub fn resolve(store: &dyn Read, text: &str) -> Result<PublicKey, ResolveError> {
    let text = text.trim();
    if let Ok(key) = text.to_ascii_lowercase().parse() {
        return Ok(key);
    }
    let mut candidates = namesakes(store, text, NAMESAKES_READ_MAX)?;
    // Further identities of this name may exist, so it cannot mean a single one.
    let is_crowded = candidates.len() >= NAMESAKES_READ_MAX && !PublicKey::is_fingerprint(text);
    if let Some(bytes) = prefix_bytes(text) {
        candidates.extend(index::groups(
            store,
            Index::AuthorLogs,
            &[],
            &bytes,
            NAMESAKES_READ_MAX,
        )?);
    }
    candidates.sort_unstable();
    candidates.dedup();
    let mut identities = Vec::new();
    for key in candidates {
        if is_crowded || names_author(text, &key, super::name(store, &key)?.as_deref()) {
            identities.push(key);
        }
    }
    identities.truncate(CANDIDATES_MAX);
    let text = text.to_owned();
    match identities.as_slice() {
        [] => Err(ResolveError::NoIdentity { text }),
        [one] => Ok(*one),
        _ => Err(ResolveError::SeveralIdentities { text, identities }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::MemoryStore;
    use crate::testing::{Item, Signer, deliver};

    #[test]
    fn look_alike_names_have_one_skeleton() {
        for name in [
            "Ada-Lab",
            "ada lab",
            "аdа_1ab",
            "ADA IAB",
            "a\u{200b}da\u{301}lab",
            "ädalab",
        ] {
            assert_eq!(skeleton(name), "adalab", "{name}");
        }
        assert_eq!(skeleton("acrne"), skeleton("Acme"));
        assert_ne!(skeleton("ada"), skeleton("adam"));
    }

    #[test]
    fn a_shared_name_is_refused_and_a_fingerprint_never_means_a_name() {
        let [mut ada, mut other, mut bob, mut impostor] = [1, 2, 3, 4].map(Signer::identity);
        let fingerprint = ada.author.fingerprint();
        let profiles = [
            ada.profile("ada"),
            other.profile("Ada"),
            bob.profile("bob"),
            impostor.profile(&fingerprint),
        ];
        let mut store = MemoryStore::new();
        deliver(&mut store, &profiles.map(Item::Record));
        assert_eq!(resolve(&store, "Bob").unwrap(), bob.author);
        for text in [
            fingerprint.to_uppercase(),
            ada.author.short(),
            ada.author.to_string(),
        ] {
            assert_eq!(resolve(&store, &text).unwrap(), ada.author);
        }
        let refusal = resolve(&store, "ada").unwrap_err().to_string();
        assert!(refusal.contains(&fingerprint) && refusal.contains(&other.author.fingerprint()));
        for text in ["b0b", "", "ffffff"] {
            assert!(matches!(
                resolve(&store, text),
                Err(ResolveError::NoIdentity { .. })
            ));
        }
    }
}
