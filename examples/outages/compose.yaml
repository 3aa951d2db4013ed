# This example uses Compose configs to mount the script, so it needs no custom image.
services:
  outages:
    image: python:3.13-alpine
    command: [python3, /outages.py]
    user: "65534"
    init: true
    restart: always
    configs: [outages.py]
    x-api: read
configs:
  outages.py:
    file: outages.py
