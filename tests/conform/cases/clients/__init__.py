"""Client libraries against one broker."""
