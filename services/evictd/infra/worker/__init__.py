"""What every worker runs on: its loop, inbox, publisher, decoder, supervisor and health."""
