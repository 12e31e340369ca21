"""Embeds texts with Python's onnxruntime and Hugging Face's tokenizers, in padded batches.

The arguments are a folder of models and a JSON file with the texts. The result is printed as JSON.
"""

import json
import os
import sys
import time
from pathlib import Path

import numpy as np
import onnxruntime
from tokenizers import Padding, Tokenizer, Truncation

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
BATCH_SIZE = 32
TOKENS_MAX = 256
THREADS_MAX = 4


def main() -> None:
    (folder,) = Path(sys.argv[1]).glob("embeddings-*")
    texts = json.loads(Path(sys.argv[2]).read_bytes())
    definition = Tokenizer.from_pretrained(MODEL)
    definition.truncation, definition.padding = Truncation(TOKENS_MAX), Padding()
    tokenizer = definition.compile()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = min(len(os.sched_getaffinity(0)), THREADS_MAX)
    session = onnxruntime.InferenceSession(folder / "onnx/model.onnx", options, ["CPUExecutionProvider"])

    def embed(batch: list[str]) -> list[tuple[list[float], int]]:
        encodings = tokenizer.encode_batch(batch)
        tokens, mask = np.array([one.ids for one in encodings]), np.array([one.attention_mask for one in encodings])
        states = session.run(None, {"input_ids": tokens, "attention_mask": mask, "token_type_ids": 0 * tokens})[0]
        sums = (states * mask[..., None].astype(np.float32)).sum(axis=1)
        vectors = sums / np.linalg.norm(sums, axis=1, keepdims=True)
        return list(zip(vectors.tolist(), mask.sum(axis=1).tolist(), strict=True))

    embed(["warm-up"])
    started, results = time.monotonic(), {}
    by_length = sorted(texts, key=len)
    for start in range(0, len(texts), BATCH_SIZE):
        batch = by_length[start : start + BATCH_SIZE]
        results.update(zip(batch, embed(batch), strict=True))
    print(json.dumps([time.monotonic() - started, [results[text] for text in texts]]))


if __name__ == "__main__":
    main()
