"""Diagnose an installation: `probes` gathers facts and `checks` evaluates them."""
