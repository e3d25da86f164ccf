"""The dashboard, HTTP API and monitoring integrations. Start reading at `service.py`."""
