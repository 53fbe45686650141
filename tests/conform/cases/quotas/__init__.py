"""Quotas: how they are set, and that they hold."""
