"""Partitioned and sorted tables."""
