"""Data folders of released versions."""
