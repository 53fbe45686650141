"""What the cases of several subjects share."""
