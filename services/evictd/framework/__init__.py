"""What every worker runs on: its loop, inbox, journal, publisher, decoder and supervisor."""
