"""A forum that keeps only its newest posts."""
