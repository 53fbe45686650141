"""What an operator does, and what a host does to a broker."""
