"""Sizes as people type them."""

import pytest

from backstay.text.sizes import kubernetes_quantity, read_size


@pytest.mark.parametrize(
    ("text", "size", "quantity"),
    [
        ("1048576", 1 << 20, "1Mi"),
        ("1MiB", 1 << 20, "1Mi"),
        ("1Gi", 1 << 30, "1Gi"),
        ("1gib", 1 << 30, "1Gi"),
        ("1G", 10**9, "1G"),
        ("1.5 GiB", 3 << 29, "1536Mi"),
        ("16 GB", 16 * 10**9, "16G"),
        ("500 kB", 500_000, "500k"),
        ("0", 0, "0"),
        ("7", 7, "7"),
    ],
)
def test_a_size_is_read_and_written_as_kubernetes_does(text: str, size: int, quantity: str) -> None:
    assert read_size(text) == size
    assert kubernetes_quantity(text) == quantity
    assert read_size(quantity) == size


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("500m", "use 500Mi"),
        ("big", "is not a valid size"),
        ("1.0001", "is not"),
        ("-1", "is not a valid size"),
        ("1iB", "not a valid size"),
    ],
)
def test_an_invalid_size_is_refused(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        read_size(text)
