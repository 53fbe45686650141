"""Topics whose older records only the lake has."""
