"""Query engines read tables through the broker's catalog."""
