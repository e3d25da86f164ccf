"""Host addresses, certificates and the topics of a bridge."""
