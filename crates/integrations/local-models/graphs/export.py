"""Writes sentiment.onnx: the sentiment model's graph, whose weights are offsets into the publisher's model.safetensors.

The publisher has no ONNX file. The argument is a folder with config.json and model.safetensors of the revision in
../src/catalog.rs. The committed graph was exported with torch 2.13.0, transformers 4.46.3 and onnx.
"""

import io
import json
import sys
from pathlib import Path

import onnx
import torch
from transformers import BertForSequenceClassification

WEIGHTS = "model.safetensors"
INPUTS = ["input_ids", "attention_mask", "token_type_ids"]


def export(folder: Path) -> onnx.ModelProto:
    model = BertForSequenceClassification.from_pretrained(folder, attn_implementation="eager").eval()
    output = io.BytesIO()
    # Constant folding would transpose the weights, which must stay as they are in the file.
    torch.onnx.export(
        model,
        tuple(torch.ones((2, 8), dtype=torch.int64) for _ in INPUTS),
        output,
        input_names=INPUTS,
        output_names=["logits"],
        dynamic_axes={name: {0: "texts", 1: "tokens"} for name in INPUTS} | {"logits": {0: "texts"}},
        export_params=False,
        do_constant_folding=False,
        opset_version=17,
        dynamo=False,
    )
    return onnx.load_from_string(output.getvalue())


def refer_to_weights(graph: onnx.GraphProto, folder: Path) -> None:
    """Turns the inputs that stand for weights into external data."""
    with (folder / WEIGHTS).open("rb") as file:
        tensors = json.loads(file.read(int.from_bytes(file.read(8), "little")))
        data_start = file.tell()
    for weight in graph.input[len(INPUTS) :]:
        stored = tensors[weight.name]
        assert stored["dtype"] == "F32"
        start, end = stored["data_offsets"]
        tensor = graph.initializer.add(name=weight.name, dims=stored["shape"], data_type=onnx.TensorProto.FLOAT)
        tensor.data_location = onnx.TensorProto.EXTERNAL
        for key, value in {"location": WEIGHTS, "offset": data_start + start, "length": end - start}.items():
            tensor.external_data.add(key=key, value=str(value))
    del graph.input[len(INPUTS) :]


def main() -> None:
    folder = Path(sys.argv[1])
    model = export(folder)
    refer_to_weights(model.graph, folder)
    Path(__file__).with_name("sentiment.onnx").write_bytes(model.SerializeToString())


if __name__ == "__main__":
    main()
