"""Use the real Docker in a test, or a shell script in its place."""

import os
import uuid
from pathlib import Path

import pytest

from tools.brokers.kinds.container import image_name
from tools.system.shell import failure_of

# Behaves like Debian's package docker.io, which has no compose plugin.
WITHOUT_COMPOSE = "[ $1 = info ] && exit 0; echo \"unknown shorthand flag: 'd' in -d\"; exit 125"


def require_docker(wanted: str = "") -> None:
    """Skip the test unless Docker runs and already has the image, by default RabbitMQ's. A test
    downloads no image."""
    if failure_of(["docker", "image", "inspect", wanted or image_name()], 20) is not None:
        pytest.skip(f"no Docker with the image {wanted or image_name()}")


def new_project_name() -> str:
    """Return a name for a compose project. It is random, because a test run that was killed leaves
    its volumes behind, with the passwords that it has changed."""
    return f"kit-test-{uuid.uuid4().hex[:8]}"


def fake_docker(script: str, folder: Path, monkeypatch) -> None:
    """Put a shell script called `docker` at the front of PATH."""
    if os.name == "nt":
        pytest.skip("a shell script stands in for docker")
    fake = folder / "bin" / "docker"
    fake.parent.mkdir()
    fake.write_text(f"#!/bin/sh\n{script}\n", encoding="utf-8")
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", f"{fake.parent}{os.pathsep}{os.environ['PATH']}")
