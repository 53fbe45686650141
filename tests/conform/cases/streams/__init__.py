"""Streams groups with Kafka Streams, and streams groups and share groups beside Apache Kafka's."""
