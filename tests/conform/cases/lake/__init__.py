"""Records become rows, whatever fails meanwhile."""
