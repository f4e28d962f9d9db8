# The tasks of the runtime `transformers` that return entities, boxes and transcripts.

import unicodedata

# Tokens that two consecutive windows of a long text share, in token classification.
STRIDE_MAX = 64
# The label probabilities of a word, from those of its tokens. With `simple`, each token counts as a word.
AGGREGATIONS = {
    "first": lambda rows: rows[0],
    "average": lambda rows: numpy.mean(rows, axis=0),
    "max": lambda rows: max(rows, key=max),
    "simple": lambda rows: rows[0],
}
# Scripts that do not separate words, by the start of their characters' Unicode names.
UNSPACED = ("CJK", "HIRAGANA", "KATAKANA", "THAI", "LAO", "KHMER", "MYANMAR")
SAMPLING_RATES = range(1_000, 768_001)
# Lossy codecs overshoot 1, whereas integer samples are far beyond this.
AMPLITUDE_MAX = 4
# The longest part of a recording that a model gets at once. Whisper moves its own window through a part.
PART_SECONDS_WHISPER, PART_SECONDS_CTC, PART_SECONDS = 600, 40, 30
# Samples that are resampled at once, without the margins.
RESAMPLED_MAX = 1 << 21
# The pipeline's limit for one segment, unless the model has its own.
TRANSCRIPT_TOKENS_DEFAULT = 256


class TokenClassification(Task):
    PARAMETERS = {"aggregation_strategy": (lambda value: value in list(AGGREGATIONS), f"one of {', '.join(AGGREGATIONS)}")}

    def load(self) -> None:
        self.load_model(transformers.AutoModelForTokenClassification)
        self.load_tokenizer()
        self.tokenizer.truncation_side, self.is_exposed = "right", False
        if not self.tokenizer.is_fast:
            self.pipeline = transformers.TokenClassificationPipeline(model=self.model, tokenizer=self.tokenizer, device=self.device)

    def expose_hidden_layer(self) -> None:
        if not self.tokenizer.is_fast:
            raise Failure(ARTIFACT, "its tokenizer reports no offsets, which training needs; save it with a tokenizer.json")
        super().expose_hidden_layer()
        self.is_exposed = True

    def hidden_words(self, text: str) -> bytes:
        """Each word's start, end and hidden state at its first token, as FP32."""
        words = (numpy.concatenate(([start, end], rows[0])) for start, end, rows in self.words(text, joins=True))
        return b"".join(word.astype("<f4").tobytes() for word in words)

    def run(self, inputs: dict, aggregation_strategy: str | None = None) -> dict:
        if self.is_exposed:
            return {"entities": [self.hidden_words(text) for text in _strings(inputs["text"])]}
        if self.tokenizer.is_fast:
            find = lambda text: self.entities(text, aggregation_strategy or "first")
        elif aggregation_strategy in [None, "simple"]:
            find = lambda text: self.pipeline(text, aggregation_strategy="simple")
        else:
            raise Failure(INPUT, "the parameter 'aggregation_strategy' must be simple: the model's tokenizer reports no offsets")
        return {"entities": [_json(find(text) if text.strip() else []) for text in _strings(inputs["text"])]}

    def tokens(self, text: str):
        """Each token with its word number, span and label probabilities, from the window in which it has more context."""
        margin = min(STRIDE_MAX, self.tokenizer.model_max_length // 4) // 2
        windows = self.tokenizer(text, truncation=True, stride=2 * margin, return_overflowing_tokens=True)
        names = [name for name in self.tokenizer.model_input_names if name in windows]
        for at, window in enumerate(windows.encodings):
            given = {name: torch.tensor([windows[name][at]], device=self.device) for name in names}
            rows = self.model(**given, return_dict=True).logits[0].float()
            rows = (rows if self.is_exposed else rows.softmax(-1)).cpu().numpy()
            tokens = [one for one in zip(window.tokens, window.word_ids, window.offsets, rows) if one[1] is not None]
            yield from tokens[margin if at else 0 : len(tokens) - (margin if at + 1 < len(windows.encodings) else 0)]

    def words(self, text: str, joins: bool):
        """Each word's span without whitespace, and the label probabilities of its tokens."""
        words, previous = [], None
        for token, number, (start, end), row in self.tokens(text):
            if joins and number == previous and (token.startswith("##") or _continues(text, *words[-1][:2], start)):
                words[-1][1] = end
                words[-1][2].append(row)
            else:
                words.append([start, end, [row]])
            previous = number
        for start, end, rows in words:
            if (word := text[start:end]).strip():
                yield end - len(word.lstrip()), start + len(word.rstrip()), rows

    def entities(self, text: str, strategy: str) -> list[dict]:
        """Groups words by their IO, BIO, BIOES or BILOU tags."""
        found, open_type = [], None
        for start, end, rows in self.words(text, joins=strategy != "simple"):
            row = AGGREGATIONS[strategy](rows)
            tag = self.config.id2label[int(row.argmax())]
            position, name = (tag[0], tag[2:]) if tag[1:2] == "-" and tag[0] in "BIESLU" else ("I", tag)
            if name != open_type or position in "BSU":
                found.append({"entity_group": name, "score": [], "word": "", "start": start})
            found[-1]["score"].append(row.max())
            found[-1]["end"] = end
            open_type = name if position in "BI" else None
        finished = lambda one: one | {"score": numpy.mean(one["score"]), "word": text[one["start"] : one["end"]]}
        return [finished(one) for one in found if one["entity_group"] != "O"]


def _continues(text: str, start: int, end: int, following: int) -> bool:
    """Whether the token at `following` belongs to the word before it. SentencePiece itself splits only at spaces."""
    is_letter = lambda one: unicodedata.category(one)[0] in "LMN" and not unicodedata.name(one, "").startswith(UNSPACED)
    return following < end or not text[start:end].strip() or all(map(is_letter, text[end - 1 : following + 1]))


class ObjectDetection(ImageTask):
    PARAMETERS = {
        "threshold": (lambda value: type(value) in [int, float] and 0 <= value <= 1, "a number from 0 to 1"),
        "top_k": COUNT,
        "round_boxes": (lambda value: isinstance(value, bool), "true or false"),
    }

    def load(self) -> None:
        self.load_model(transformers.AutoModelForObjectDetection)

    def run(self, inputs: dict, **parameters) -> dict:
        return {"objects": [_json(self.objects(image, **parameters)) for image in _images(inputs["image"])]}

    def objects(self, image, threshold: float = 0.5, top_k: int | None = None, round_boxes: bool = True) -> list[dict]:
        sizes = torch.tensor([[image.height, image.width]], dtype=torch.int32)
        (found,) = self.processor.post_process_object_detection(self.forward([image]), threshold=threshold, target_sizes=sizes)
        boxes = found["boxes"].int() if round_boxes else found["boxes"]
        objects = [
            {"score": score, "label": self.config.id2label[label], "box": dict(zip(["xmin", "ymin", "xmax", "ymax"], box))}
            for score, label, box in zip(found["scores"].tolist(), found["labels"].tolist(), boxes.tolist())
        ]
        return sorted(objects, key=lambda one: -one["score"])[:top_k] if top_k else objects


class SpeechRecognition(Task):
    # With `trial_tokens`, every segment generates that many tokens, which times the slowest record of a private task.
    PARAMETERS, LIBRARIES = {"language": STRING, "trial_tokens": COUNT}, "torchaudio librosa"

    def load(self) -> None:
        self.generates, self.is_whisper = self.config.is_encoder_decoder, self.config.model_type == "whisper"
        self.load_model(transformers.AutoModelForSpeechSeq2Seq if self.generates else transformers.AutoModelForCTC)
        self.load_tokenizer()
        self.extractor = transformers.AutoFeatureExtractor.from_pretrained(self.folder, **OFFLINE)
        self.pipeline = transformers.AutomaticSpeechRecognitionPipeline(
            model=self.model, tokenizer=self.tokenizer, feature_extractor=self.extractor, device=self.device
        )

    def run(self, inputs: dict, language: str | None = None, trial_tokens: int | None = None) -> dict:
        audio, rates = inputs["audio"], inputs["sampling_rate"].tolist()
        if len(audio) != len(rates) or 0 in audio.shape or any(rate not in SAMPLING_RATES for rate in rates):
            limits = f"{SAMPLING_RATES[0]} to {SAMPLING_RATES[-1]} Hz"
            raise Failure(INPUT, f"each row of 'audio' needs samples and one 'sampling_rate' of {limits}")
        if not -AMPLITUDE_MAX <= audio.min() <= audio.max() <= AMPLITUDE_MAX:
            raise Failure(INPUT, "input 'audio' must have finite samples between -1 and 1; divide 16-bit samples by 32768")
        options = self.language_options(language) if language else {}
        seconds = PART_SECONDS_WHISPER if self.is_whisper else PART_SECONDS if self.generates else PART_SECONDS_CTC
        if trial_tokens and self.generates:
            count = min(trial_tokens, self.model.generation_config.max_new_tokens or TRANSCRIPT_TOKENS_DEFAULT)
            options |= {"min_new_tokens": count, "max_new_tokens": count}
            if self.is_whisper:
                seconds, options["force_unique_generate_call"] = self.extractor.chunk_length, True
        texts = lambda samples, rate: (self.transcribe(part, rate, options) for part in _parts(samples, rate, seconds))
        return {"transcript": [" ".join(filter(None, texts(*recording))) for recording in zip(audio, rates)]}

    def language_options(self, language: str) -> dict:
        if not self.is_whisper or not getattr(self.model.generation_config, "is_multilingual", False):
            return {}
        from transformers.models.whisper.tokenization_whisper import TO_LANGUAGE_CODE

        code = TO_LANGUAGE_CODE.get(language.lower(), language.lower())
        if f"<|{code}|>" not in self.model.generation_config.lang_to_id:
            raise Failure(INPUT, f"the parameter 'language' must be one of the model's languages, such as 'en', not {language!r}")
        return {"language": code, "task": "transcribe"}

    def transcribe(self, samples, rate: int, options: dict) -> str:
        target = self.extractor.sampling_rate
        samples = samples if rate == target else _resampled(samples, rate, target)
        # A tenth of a second fills the first convolutions.
        samples = numpy.pad(samples.astype(numpy.float32), (0, max(0, target // 10 - len(samples))))
        arguments = {"generate_kwargs": dict(options)} if options else {}
        # Whisper continues after 30 seconds from its last timestamp.
        if self.is_whisper and len(samples) > self.extractor.n_samples:
            arguments["return_timestamps"] = True
        return self.pipeline(samples, **arguments)["text"].strip()


def _parts(samples, rate: int, seconds: int):
    """Splits a recording into parts of at most `seconds`, each at the quietest 200 ms of its last third."""
    step = rate // 50
    while len(samples) > seconds * rate:
        start, steps = seconds * rate * 2 // 3, seconds * 50 // 3
        frames = samples[start : start + steps * step].reshape(steps, step)
        energy = numpy.convolve(numpy.einsum("ij,ij->i", frames, frames), numpy.ones(10), "valid")
        part, samples = numpy.split(samples, [start + (energy.argmin() + 5) * step])
        yield part
    yield samples


def _resampled(samples, rate: int, target: int):
    """Band-limited resampling, by truncating or padding the spectra of blocks with a margin of one second."""
    seconds, blocks = RESAMPLED_MAX // rate, []
    for start in range(0, len(samples), seconds * rate):
        block = samples[max(0, start - rate) : start + (seconds + 1) * rate]
        length = max(1, round(len(block) * target / rate))
        block = numpy.fft.irfft(numpy.fft.rfft(block), length) * (length / len(block))
        blocks.append(block[target if start else 0 :][: seconds * target])
    return numpy.concatenate(blocks)


TASKS["token-classification"] = TokenClassification
TASKS["object-detection"] = ObjectDetection
TASKS["automatic-speech-recognition"] = SpeechRecognition
