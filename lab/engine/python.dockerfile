# Stands in for python:3.12-slim where no image registry can be reached: any Python from 3.11 on will do.
# Like the real image, it has no Mosquitto, so evictd's image has to install it.
FROM evictd-lab-base
RUN dpkg --purge mosquitto mosquitto-clients && { ! id mosquitto || userdel mosquitto; }
CMD ["python3"]
