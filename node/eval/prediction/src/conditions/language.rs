//! The language of a text, even of a few words.
//!
//! whatlang's trigrams are reliable for a third to a half of short questions, and its best guess is wrong for many of the
//! others. Where it is unsure, the languages that have a level by default are preferred, and function words decide among them.

use whatlang::{Detector, Info, Lang, Script};

/// The preferred languages in the Latin script, with common articles, pronouns, prepositions and auxiliary verbs.
const FUNCTION_WORDS: [(Lang, &str); 7] = [
    (
        Lang::Eng,
        "a an and are at be been but by can did do does for from has have how i if in is it me my no not of on or our that the \
        there this to was we were what when where which who why will with would you your",
    ),
    (
        Lang::Spa,
        "a al como con cuando cuál cómo de del dónde el en es esta este está fue ha hay la las le lo los me mi mis muy no nuestra \
        nuestro o para pero por puedo que qué se si sin son su tengo tiene un una y ya yo",
    ),
    (
        Lang::Deu,
        "aber am an auf bei das dass dem den der des die ein eine einen es für habe hat ich im in ist kann mein meine mir mit \
        nicht oder sich sie sind und von war warum was welche wer wie wir wird wo wurde zu",
    ),
    (
        Lang::Fra,
        "a ai au avec ce cette comment dans de des du elle en est et il je la le les ma mais me mes mon ne nous on ou par pas \
        pour pourquoi que quel qui se si son sont sur un une vous à été",
    ),
    (
        Lang::Por,
        "a ao as com como da das de do dos e em esta este está eu foi mas me meu minha na no nossa nosso não o onde os ou para \
        por posso qual quando que se sem seu sua são tem um uma você é",
    ),
    (
        Lang::Ita,
        "a al alla che come con da dei del della di dove e gli ha ho i il in la le lo ma mi mia mio nel non o per perché posso \
        quando questa questo se si sono stato su un una è",
    ),
    (
        Lang::Nld,
        "aan als bij dat de deze die dit een en er heb heeft het hoe ik in is je kan maar met mijn naar niet of om op te uit van \
        voor waar waarom was wat we worden wordt zijn",
    ),
];
/// whatlang's confidence, from 0 to 1, in the best of the preferred languages from which that needs no function word.
const CONFIDENCE_MIN: f64 = 0.3;
/// A preferred language is ruled out if whatlang's best guess leads it with this confidence, plus as much for each of its first two
/// function words.
const LEAD_MAX: f64 = 0.3;

/// `None` if the evidence is weak.
pub(super) fn detect(text: &str) -> Option<Lang> {
    let guess = whatlang::detect(text)?;
    if guess.is_reliable() {
        return Some(guess.lang());
    }
    let among = |languages: Vec<Lang>| Detector::with_allowlist(languages).detect(text);
    let (leaders, votes) = match guess.script() {
        Script::Latin => vote(text),
        Script::Cyrillic => (vec![Lang::Rus], 0),
        Script::Arabic => (vec![Lang::Ara], 0),
        _ => return Some(guess.lang()),
    };
    let preferred = among(leaders)?;
    let lead = match preferred.lang() == guess.lang() {
        true => 0.0,
        false => among(vec![guess.lang(), preferred.lang()])
            .as_ref()
            .map_or(0.0, Info::confidence),
    };
    if lead > LEAD_MAX * f64::from(votes.min(2) + 1) {
        return (lead > 2.0 * LEAD_MAX).then(|| guess.lang());
    }
    (preferred.confidence() * f64::from(votes + 1) > CONFIDENCE_MIN).then(|| preferred.lang())
}

/// The languages with the most distinct function words in a text, and that number.
fn vote(text: &str) -> (Vec<Lang>, u32) {
    let text = text.to_lowercase();
    let words = std::collections::BTreeSet::from_iter(text.split(|letter: char| !letter.is_alphabetic()));
    let count = |listed: &str| {
        listed
            .split(' ')
            .map(|word| u32::from(words.contains(word)))
            .sum::<u32>()
    };
    let votes = FUNCTION_WORDS.map(|(language, listed)| (language, count(listed)));
    let most = votes.iter().map(|(_, votes)| *votes).max().unwrap_or(0);
    let leaders = votes.iter().filter(|(_, votes)| *votes == most);
    (leaders.map(|(language, _)| *language).collect(), most)
}
