"""Typed columns from JSON and CSV."""
