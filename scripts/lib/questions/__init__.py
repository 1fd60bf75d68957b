"""Everyday questions to a document database, and the data that they are about (see scripts/bench questions)."""
