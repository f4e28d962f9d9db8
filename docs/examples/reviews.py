"""Writes a saved scikit-learn model and three companies' labelled synthetic reviews for network.py.

The model is trained on English reviews, but a fifth of the companies' reviews are in German. A retrained model knows both.

Usage: python3 reviews.py DIRECTORY
"""

import random
import sys
from pathlib import Path

import joblib
import pandas as pd
from sklearn.feature_extraction.text import TfidfVectorizer
from sklearn.linear_model import LogisticRegression
from sklearn.pipeline import make_pipeline

COMPANIES = ["acme", "globex", "initech"]
CLASSES = ["negative", "positive"]
RANDOM = random.Random(2027)

PRODUCTS = {
    "English": ["The kettle", "This lamp", "The new chair", "My backpack", "The printer", "This jacket", "The little radio"],
    "German": ["Der Wasserkocher", "Diese Lampe", "Der neue Stuhl", "Mein Rucksack", "Der Drucker", "Diese Jacke"],
}
VERDICTS = {
    ("English", "positive"): ["works perfectly", "is well made", "was worth the money", "has not let me down", "does the job"],
    ("English", "negative"): ["broke after a week", "feels cheap", "was a waste of money", "arrived damaged", "smells odd"],
    ("German", "positive"): ["ist wirklich gut", "ist sehr gut verarbeitet", "war das Geld wert", "gefällt mir sehr"],
    ("German", "negative"): ["war nach einer Woche kaputt", "wirkt billig", "war zu teuer", "kam beschädigt an"],
}
ENDINGS = {
    ("English", "positive"): ["I would buy it again", "we use it every day", "I am very happy with it", "I am keeping it"],
    ("English", "negative"): ["I am sending it back", "I want a refund", "I expected much more", "we will shop elsewhere"],
    ("German", "positive"): ["ich bin sehr zufrieden", "ich kaufe hier gerne wieder", "ich kann den Kauf empfehlen"],
    ("German", "negative"): ["ich schicke alles zurück", "ich möchte mein Geld zurück", "ich bin sehr enttäuscht"],
}


def review(language: str) -> tuple[str, str]:
    """The text and the label of one review. A tenth of the labels are random, as some customers' ratings are."""
    tone = RANDOM.choice(CLASSES)
    product = RANDOM.choice(PRODUCTS[language])
    verdict = RANDOM.choice(VERDICTS[language, tone])
    ending = RANDOM.choice(ENDINGS[language, tone])
    conjunction = "und" if language == "German" else "and"
    label = RANDOM.choice(CLASSES) if RANDOM.random() < 0.1 else tone
    return f"{product} {verdict}, {conjunction} {ending}.", label


def reviews(count: int, german_share: float) -> pd.DataFrame:
    """Labelled reviews, each of which is in German with the given probability."""
    languages = ["German" if RANDOM.random() < german_share else "English" for _ in range(count)]
    return pd.DataFrame([review(language) for language in languages], columns=["text", "label"])


def train(directory: Path, german_share: float) -> None:
    """Saves a model of the researcher's own reviews."""
    training = reviews(2000, german_share)
    model = make_pipeline(TfidfVectorizer(), LogisticRegression()).fit(training.text, training.label)
    directory.mkdir(exist_ok=True)
    joblib.dump(model, directory / "polarity.joblib")


def main(out: Path) -> None:
    """Creates a directory for each party."""
    for party in ["lab", "north", "researcher", *COMPANIES]:
        (out / party).mkdir(parents=True)

    train(out / "researcher", german_share=0)
    for company in COMPANIES:
        reviews(500, german_share=0.2).to_csv(out / company / "reviews.csv", index=False)
    train(out / "researcher/retrained", german_share=0.2)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
