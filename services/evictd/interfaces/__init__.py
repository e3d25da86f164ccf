"""What operators use: the commands, the gateway, `doctor`, and the views and actions they share."""
