"""Places in the repository."""

from pathlib import Path

CONFORM = Path(__file__).resolve().parents[2]
ROOT = CONFORM.parents[1]
