"""Mirrors: Lipno follows Apache Kafka and another Lipno, and takes their topics over."""
