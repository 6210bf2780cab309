import time
from collections.abc import Callable, Iterator

import pytest
from gateway import Gateway

PATIENCE_S = 30


@pytest.fixture
def gateway() -> Iterator[Gateway]:
    gateway = Gateway()
    yield gateway
    gateway.close()


def until(is_so: Callable[[], object]) -> None:
    """Waits until this is true."""
    end = time.monotonic() + PATIENCE_S
    while not is_so():
        assert time.monotonic() < end, f"not within {PATIENCE_S} s"
        time.sleep(0.005)
