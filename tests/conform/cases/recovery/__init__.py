"""Restores and repairs."""
