"""The single container's cost and messages over hours on a busy Docker host."""
