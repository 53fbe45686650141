"""Columns from schemas, and state tables."""
