"""Programs that use what the cases use: `python -m cases.scripts.NAME`."""
