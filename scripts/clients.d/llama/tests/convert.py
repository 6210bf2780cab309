"""Downloads HuggingFaceTB/SmolLM2-135M-Instruct (Apache-2.0), and writes it in llama.cpp's format: convert.py FILE"""

import json
import sys
from pathlib import Path

import gguf
import httpx
import numpy

SOURCE = "https://huggingface.co/HuggingFaceTB/SmolLM2-135M-Instruct/resolve/main"


def download(name):
    print(f"downloading {name}", file=sys.stderr)
    return httpx.get(f"{SOURCE}/{name}", follow_redirects=True, timeout=300).raise_for_status()


def tensors(file):
    """The names and values in a safetensors file of bfloat16, which is the upper half of a float32."""
    start = 8 + int.from_bytes(file[:8], "little")
    for name, about in json.loads(file[8:start]).items():
        if name != "__metadata__":
            assert about["dtype"] == "BF16"
            begin, end = about["data_offsets"]
            halves = numpy.frombuffer(file, "<u2", (end - begin) // 2, start + begin)
            yield name, (halves.astype("<u4") << 16).view("<f4").reshape(about["shape"])


def main(target):
    config, tokenizer = download("config.json").json(), download("tokenizer.json").json()
    partial = target.with_suffix(".partial")
    out = gguf.GGUFWriter(partial, "llama")
    out.add_context_length(config["max_position_embeddings"])
    out.add_embedding_length(config["hidden_size"])
    out.add_feed_forward_length(config["intermediate_size"])
    out.add_block_count(config["num_hidden_layers"])
    out.add_head_count(config["num_attention_heads"])
    out.add_head_count_kv(config["num_key_value_heads"])
    out.add_layer_norm_rms_eps(config["rms_norm_eps"])
    out.add_rope_freq_base(config["rope_theta"])

    vocabulary, special = tokenizer["model"]["vocab"], {token["content"] for token in tokenizer["added_tokens"]}
    words = sorted(vocabulary, key=vocabulary.get)
    out.add_tokenizer_model("gpt2")
    out.add_tokenizer_pre("smollm")
    out.add_token_list(words)
    out.add_token_types([gguf.TokenType.CONTROL if word in special else gguf.TokenType.NORMAL for word in words])
    out.add_token_merges([pair if isinstance(pair, str) else " ".join(pair) for pair in tokenizer["model"]["merges"]])
    out.add_bos_token_id(config["bos_token_id"])
    out.add_eos_token_id(config["eos_token_id"])
    out.add_chat_template(download("tokenizer_config.json").json()["chat_template"])

    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    head = config["hidden_size"] // config["num_attention_heads"]
    # Within a head, llama.cpp rotates neighbouring rows together. The download has the rows of a pair half a head apart.
    order = numpy.arange(head).reshape(2, -1).T.flatten()
    for name, values in tensors(download("model.safetensors").content):
        if name.endswith(("q_proj.weight", "k_proj.weight")):
            values = values.reshape(-1, head, values.shape[1])[:, order].reshape(values.shape)
        out.add_tensor(names.get_name(name, try_suffixes=[".weight"]), values.astype("<f2") if values.ndim == 2 else values)
    out.write_header_to_file()
    out.write_kv_data_to_file()
    out.write_tensors_to_file()
    out.close()
    partial.rename(target)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
