"""Puts seeded random commands to Cairn and to a real MongoDB, and compares the answers."""
