# The lab's engine has no bridge network while it builds images.
services:
  node-name:
    build: {context: ., network: host}
