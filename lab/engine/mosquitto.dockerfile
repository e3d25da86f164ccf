# Stands in for eclipse-mosquitto:2.1.4-alpine where no image registry can be reached: the same user,
# directories, port and command, with Mosquitto 2.1 from Debian testing. Like the real image, it has no Python.
FROM evictd-lab-base
RUN rm -rf /usr/bin/python3* /usr/lib/python3* /opt/python \
 && cp -a --remove-destination /opt/mosquitto/usr/. /usr/ && ldconfig \
 && mosquitto -h | grep 'mosquitto version 2.[1-9]' \
 && usermod --uid 1883 mosquitto && groupmod --gid 1883 mosquitto \
 && mkdir -p /mosquitto/config /mosquitto/data /mosquitto/log \
 && chown -R mosquitto:mosquitto /mosquitto
VOLUME ["/mosquitto/data", "/mosquitto/log"]
EXPOSE 1883
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
CMD ["/usr/sbin/mosquitto", "-c", "/mosquitto/config/mosquitto.conf"]
