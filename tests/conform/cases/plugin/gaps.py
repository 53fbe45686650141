"""The cases that are known to fail."""

import tomllib

from cases.support.paths import CONFORM

# The reason of each, by its name.
GAPS: dict[str, str] = {
    gap["case"]: gap["reason"] for gap in tomllib.loads((CONFORM / "known_gaps.toml").read_text()).get("gap", [])
}
