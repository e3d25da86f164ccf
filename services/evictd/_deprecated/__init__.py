"""Keep the Python names of earlier releases working. Only `evictd/__init__.py` imports this."""
