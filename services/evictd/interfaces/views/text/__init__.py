"""Tables, JSON, YAML and spelling suggestions."""
