"""Generate the files of a central broker and the credentials of its nodes and clients."""
