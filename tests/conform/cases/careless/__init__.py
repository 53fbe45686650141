"""A careless operator: seeded sequences of mistakes with real brokers under load. `test_sequences.py` has the cases.

The rule: Lipno never destroys the last copy of an acknowledged record that retention still wants, and reports every record
that it cannot serve.
"""
