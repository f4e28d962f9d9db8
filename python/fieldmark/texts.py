"""The texts on which every converted text model is compared with its original.

A model reacts only to the words that it knows, so `from_vocabulary` also writes its own words as people would. The export of
Hugging Face models embeds this file (`node/models/package/src/saved/encoder.rs`), so it uses only the standard library.
"""

import random
from collections.abc import Sequence

NATURAL = (
    "The film was GOOD, and it isn't a bore!",
    "bad",
    "",
    "I ordered a new card on the 3rd of May, but it has not arrived. Can you top-up my e-wallet (id_4711) instead?",
    "  Naïve café in 東京:\t4,711.50 € 🙂\nПривет [SEP] </s> ",
    "İstanbul'dan İADE talebi: SİPARİŞİM ılık ve IŞIKSIZ geldi, İptal edin.",
    "Ο ΛΟΓΑΡΙΑΣΜΟΣ ΜΑΣ έκλεισε. Ο κωδικός σας είναι ΛΑΘΟΣ.ΣΑΣ ευχαριστώ, κ. Σ. Σοφός (Α.Σ.)",
    "Die Straße ist GESPERRT; GROẞE Verspätung, ÄRGER und Grüße aus Köln.",
    "L'ÉTÉ à Besançon, où le cœur s'éveille; ¿CUÁNDO llega el niño? Cafe\u0301 de\u0301ja\u0300 pre\u0302t.",
    "Zażółć GĘŚ w Łodzi, ǅep je PRAZAN. Tôi ĐÃ MẤT thẻ ở Hà Nội.",
    "Мой ЗАКАЗ ещё не пришёл, а Їжак із Києва вже ТУТ.",
    "我的银行卡还没有到，请帮我查一下。カードが届きません。ＡＴＭで１０００円、ﾃﾞｰﾀ。",
    "카드가 아직 도착하지 않았습니다. บัตรของฉันยังไม่มา",
    "मेरा कार्ड अभी तक नहीं आया है, कृपया १२ दिन में भेजें।",
    "لَمْ تصل بطاقتي بعد، الرقم ١٢٣٤. می\u200cخواهم שָׁלוֹם, הכרטיס לא הגיע",
    "“Oﬃce™” costs $5 + ½ × 3² — see https://example.org/a_b?x=1 or mail@example.org… #Help @Bank",
    "No\u00a0break,  two spaces,\r\n\r\nsoft\u00adhyphen and zero\u200bwidth 👩\u200d👧 ❤\ufe0f 𝐁𝐨𝐥𝐝",
    "?!",
)

_CASES = (str, str, str.upper, str.title, str.capitalize)
_SEPARATORS = (" ", " ", " ", ", ", ". ", "! ", "-", "'", ".", "  ", "\n", " a ", " é ", "é ", "_", "1 ")
_STOP_WORDS = ("the", "and", "of")
_TERMS_PER_TEXT = 4


def from_vocabulary(terms: Sequence[str], stop_words: Sequence[str], count: int) -> list[str]:
    """Returns texts of words or n-grams in mixed case, with stop words and punctuation between their words."""
    draw = random.Random(0)
    # Case rules differ outside ASCII, so such terms get their turn even if they are few.
    groups = [terms, terms, [term for term in terms if not term.isascii()] or terms]

    def written(word: str) -> str:
        stop_word = draw.choice(_CASES)(draw.choice(stop_words or _STOP_WORDS))
        return draw.choice(_CASES)(word) + (f" {stop_word} " if draw.random() < 0.25 else draw.choice(_SEPARATORS))

    def text() -> str:
        chosen = [draw.choice(draw.choice(groups)) for _ in range(_TERMS_PER_TEXT)]
        return "".join(written(word) for term in [*chosen, chosen[0]] for word in term.split(" "))

    return [text() for _ in range(count)]


def overlong(words: Sequence[str], tokens_max: int) -> list[str]:
    """Returns two different texts of more than `tokens_max` tokens. The first has more tokens than the second."""
    draw = random.Random(0)
    shorter = draw.choices(words, k=tokens_max + 8)
    return [" ".join([*reversed(shorter), *draw.choices(words, k=8)]), " ".join(shorter)]
