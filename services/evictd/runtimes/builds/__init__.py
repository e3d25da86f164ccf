"""List and stop the steps of image builds, which the engine does not list as containers."""
