# Stands in for python:3.15-slim where no image registry can be reached.
# Like the real image, it has no Mosquitto, so evictd's image has to install it.
FROM evictd-lab-base
RUN dpkg --purge mosquitto mosquitto-clients && { ! id mosquitto || userdel mosquitto; } \
 && ln -s /opt/python/bin/python3 /usr/local/bin/python3 && python3 --version
CMD ["python3"]
