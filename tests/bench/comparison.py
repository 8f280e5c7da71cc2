"""The settings and the output of the benchmarks that compare a figure of an SDK with a baseline."""
import os
import pathlib
import statistics
import sys
from collections.abc import Sequence

from tests.system.lib.cluster import ROOT

PYTHON = os.environ.get("SDK_PYTHON", sys.executable)
SDK = pathlib.Path(os.environ.get("SDK", ROOT / "sdk")).resolve()
OLD_SDK = pathlib.Path(os.environ["OLD_SDK"]).resolve() if "OLD_SDK" in os.environ else None


def _summary(values: Sequence[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def report(name: str, seconds: Sequence[float], baseline: str, baseline_seconds: Sequence[float]) -> None:
    """Prints the medians and ranges of two series of times, and of their ratios in each round."""
    own, other = (_summary([1000 * value for value in series], 2) for series in (seconds, baseline_seconds))
    ratios = [a / b for a, b in zip(seconds, baseline_seconds, strict=True)]
    print(f"{name}: {own} ms; {baseline}: {other} ms; ratio {_summary(ratios, 2)}", flush=True)
