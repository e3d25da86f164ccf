# Stands in for python:3.12-slim, the base image of releases up to 0.8.0, with Debian's Python.
FROM evictd-lab-base
RUN dpkg --purge mosquitto mosquitto-clients && { ! id mosquitto || userdel mosquitto; }
CMD ["python3"]
