"""Uses huggingface_hub as a program would, and prints the result: hub_client.py ACTION REPOSITORY REVISION FILE."""

import hashlib
import pathlib
import sys

import huggingface_hub as hub
from huggingface_hub import errors

action, repository, revision, file_name = sys.argv[1:]
where = {"repo_id": repository.removeprefix("datasets/"), "revision": revision, "repo_type": "dataset" if "datasets/" in repository else None}


def short(data):
    return hashlib.sha256(data).hexdigest()[:12]


def snapshot():
    folder = pathlib.Path(hub.snapshot_download(**where))
    return folder.name, [(str(path.relative_to(folder)), short(path.read_bytes())) for path in sorted(folder.rglob("*")) if path.is_file()]


def file():
    paths = [pathlib.Path(hub.hf_hub_download(filename=name, **where)) for name in (file_name, "config.json")]
    return [(path.resolve().name[:12], short(path.read_bytes())) for path in paths]  # a cached file is named by its ETag


def ranges():
    with hub.HfFileSystem().open(f"{repository}/{file_name}", revision=revision, block_size=4096) as stream:
        parts = []
        for offset in (stream.size - 100, 0, stream.size // 2):  # as a Parquet reader does
            stream.seek(max(0, offset))
            parts.append(short(stream.read(70_000)))
        return stream.size, parts


def paths():
    found = hub.get_paths_info(paths=[file_name, "onnx", "config.json", *(f"absent/{number}.parquet" for number in range(500))], **where)
    return [(entry.path, getattr(entry, "size", None)) for entry in found], hub.list_repo_files(**where), hub.file_exists(filename="no", **where)


try:
    print({"snapshot": snapshot, "file": file, "ranges": ranges, "paths": paths}[action]())
except (errors.RepositoryNotFoundError, errors.RevisionNotFoundError, errors.EntryNotFoundError) as error:
    # Programs act on these: transformers, for one, skips an optional file that the hub does not have.
    sys.exit(f"{error} kind={type(error).__name__}")
