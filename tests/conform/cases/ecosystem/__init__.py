"""Kafka's tools, and programs that are built on Kafka."""
