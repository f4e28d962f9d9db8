"""Writes the audio files in this directory. Needs NumPy and soundfile."""

import importlib
from pathlib import Path

import numpy

soundfile = importlib.import_module("soundfile")
here = Path(__file__).parent
tone = numpy.sin(numpy.arange(8000) * numpy.pi / 20)
for name in ["tone.flac", "tone.mp3"]:
    soundfile.write(here / name, numpy.stack([0.75 * tone, 0.25 * tone], axis=1), 8000)

noise = here / "noise.mp3"
samples = numpy.random.default_rng(0).uniform(-0.5, 0.5, (48000, 2))
soundfile.write(noise, samples, 48000, bitrate_mode="CONSTANT", compression_level=0)
# A frame has 960 bytes. The first one states the length, so without it the file can be repeated.
noise.write_bytes(noise.read_bytes()[960 : 7 * 960])
