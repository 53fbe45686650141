"""The examples and the tutorial, as a person runs them."""
