"""Sentences and formats that several workers and commands share. Nothing here selects a victim."""
