"""Several brokers that fail, grow and are upgraded."""
