"""Downloads a small chat model, and writes it in llama.cpp's format to the file that the argument names."""

import json
import sys
from pathlib import Path
from typing import Any

import gguf
import numpy as np
from huggingface_hub import hf_hub_download

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
OUTPUT = Path(sys.argv[1])


def download(name: str) -> Path:
    return Path(hf_hub_download(MODEL, name, local_dir=OUTPUT.parent))


def read_json(name: str) -> Any:
    return json.loads(download(name).read_bytes())


def add_architecture(writer: gguf.GGUFWriter, config: Any) -> None:
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_head_count(config["num_attention_heads"])
    writer.add_head_count_kv(config["num_key_value_heads"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_rope_freq_base(config["rope_theta"])


def add_tokenizer(writer: gguf.GGUFWriter, config: Any) -> None:
    tokenizer = read_json("tokenizer.json")
    vocabulary, special = tokenizer["model"]["vocab"], {token["content"] for token in tokenizer["added_tokens"]}
    tokens = sorted(vocabulary, key=vocabulary.get)
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(tokens)
    writer.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])
    writer.add_token_merges([one if isinstance(one, str) else " ".join(one) for one in tokenizer["model"]["merges"]])
    writer.add_bos_token_id(config["bos_token_id"])
    writer.add_eos_token_id(config["eos_token_id"])
    writer.add_add_bos_token(False)
    writer.add_chat_template(read_json("tokenizer_config.json")["chat_template"])


def add_weights(writer: gguf.GGUFWriter, config: Any) -> None:
    content = np.memmap(download("model.safetensors"), mode="r")
    data_start = 8 + int.from_bytes(content[:8], "little")
    tensors = json.loads(bytes(content[8:data_start]))
    tensors.pop("__metadata__", None)
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    head_size = config["hidden_size"] // config["num_attention_heads"]
    for stored_name, tensor in tensors.items():
        assert tensor["dtype"] == "BF16"
        values = content[data_start:][slice(*tensor["data_offsets"])].view("<u2").reshape(tensor["shape"])
        if "q_proj" in stored_name or "k_proj" in stored_name:
            # llama.cpp keeps the two values of each rotated pair side by side.
            values = values.reshape(-1, 2, head_size // 2, values.shape[1]).swapaxes(1, 2).reshape(values.shape)
        name = names.get_name(stored_name, try_suffixes=[".weight"])
        if values.ndim == 1:
            writer.add_tensor(name, (values.astype("<u4") << 16).view("<f4"))
        else:
            writer.add_tensor(name, values, raw_dtype=gguf.GGMLQuantizationType.BF16)


def main() -> None:
    writer, config = gguf.GGUFWriter(OUTPUT, "llama"), read_json("config.json")
    for add in (add_architecture, add_tokenizer, add_weights):
        add(writer, config)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


if __name__ == "__main__":
    main()
