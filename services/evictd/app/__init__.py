"""Build the workers, runtimes and broker connection from the configuration.

Start reading at `bootstrap`. `config_check` decides which configuration a process starts with, and
`reloader` replaces it later.
"""
