"""What the markers of a test say."""

from dataclasses import dataclass
from typing import Self

import pytest

USUAL_LIMIT = 120


@dataclass(frozen=True)
class Case:
    name: str
    subject: str
    file: str
    needs: tuple[str, ...]
    limit: int
    full_limit: int
    full: bool
    is_left_out_of_gate: bool
    alone: bool
    cold_reads: bool
    reads_corpora: bool
    writes_corpus: bool

    @classmethod
    def of(cls, test: pytest.Function) -> Self:
        markers = {marker.name: marker for marker in test.iter_markers()}
        if "case" not in markers:
            raise pytest.UsageError(f"{test.nodeid} has no name: give it the marker `case`")

        (name,) = markers["case"].args
        limit = markers.get("limit", pytest.mark.limit(USUAL_LIMIT))
        return cls(
            name=name.format(**test.callspec.params) if hasattr(test, "callspec") else name,
            subject=test.path.parent.name,
            file=test.path.name,
            needs=tuple(tool for marker in test.iter_markers("needs") for tool in marker.args),
            limit=limit.args[0],
            full_limit=limit.kwargs.get("full", 3 * limit.args[0]),
            full="full" in markers,
            is_left_out_of_gate="soak" in markers or "release" in markers,
            alone="alone" in markers or ("alone_if_full" in markers and test.config.option.full),
            cold_reads="cold_reads" in markers,
            reads_corpora="corpora" in test.fixturenames,
            writes_corpus="writes_corpus" in markers,
        )
