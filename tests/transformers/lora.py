"""Runs the command that `import` prints for a LoRA adapter, and compares the merged model with the adapted one."""

import os
import runpy
import subprocess
import tempfile
from pathlib import Path

import peft
import torch
import transformers as tf

with tempfile.TemporaryDirectory() as home:
    runpy.run_path(str(Path(__file__).parents[1] / "python/tiny_hub.py"))["main"](home, ["sentences"])
    os.chdir(home)
    base = tf.AutoModelForSequenceClassification.from_pretrained(f"{home}/sentences", num_labels=3)
    adapted = peft.get_peft_model(base, peft.LoraConfig(task_type="SEQ_CLS", init_lora_weights=False)).eval()
    adapted.save_pretrained("ada's adapter")
    command = [os.environ["FIELDMARK"], "import", "--from"]
    refusal = subprocess.run([*command, "ada's adapter"], capture_output=True, text=True).stderr
    subprocess.run(refusal.split("`")[1], shell=True, check=True)
    subprocess.run([*command, "merged"], check=True)
    tokens = tf.AutoTokenizer.from_pretrained("merged-package")("a good film", return_tensors="pt")
    merged = tf.AutoModelForSequenceClassification.from_pretrained("merged-package")
    torch.testing.assert_close(merged(**tokens).logits, adapted(**tokens).logits, atol=1e-4, rtol=0)
