"""What this suite adds to pytest. `pytest.ini` loads `selection` and `session`."""
