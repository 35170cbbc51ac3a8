"""gRPC stubs, generated from the protos."""

import importlib
import sys
from types import ModuleType

from grpc_tools import protoc  # type: ignore[import-untyped]

from .resources import ROOT, directory, shared

PROTOS = ROOT / "proto" / "proto"


def generate_stubs() -> None:
    """Compiles the protos to Python modules and puts them on the path, once for each test module."""
    shared(compile_protos)


def module(name: str) -> ModuleType:
    """A generated module, such as `kv_pb2`, from the folder that has its proto."""
    generate_stubs()
    is_public = (PROTOS / "ebla" / "v1" / f"{name.split('_pb2')[0]}.proto").exists()
    return importlib.import_module(f"ebla.{'v1' if is_public else 'internal'}.{name}")


def compile_protos() -> None:
    out, files = directory(), [str(path.relative_to(PROTOS)) for path in sorted(PROTOS.rglob("*.proto"))]
    arguments = ["protoc", f"-I{PROTOS}", f"--python_out={out}", f"--grpc_python_out={out}"]
    assert protoc.main([*arguments, *files]) == 0, "the protos do not compile"
    sys.path.insert(0, str(out))
