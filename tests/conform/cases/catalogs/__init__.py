"""Outer catalogs, and keys for single tables."""
