"""Share groups: queues on topics."""
