"""The protos for applications compile without the internal ones."""

import shutil
from pathlib import Path

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc

from harness import directory
from harness.stubs import PROTOS


def test_the_public_protos_stand_alone_and_name_their_go_package():
    place = Path(directory())
    files = [str(path) for path in shutil.copytree(PROTOS / "ebla/v1", place / "ebla/v1").glob("*.proto")]
    assert protoc.main(["protoc", f"-I{place}", f"--descriptor_set_out={place}/set", *files]) == 0
    compiled = FileDescriptorSet.FromString((place / "set").read_bytes()).file
    assert {file.options.go_package for file in compiled} == {"ebla/v1;eblav1"}
