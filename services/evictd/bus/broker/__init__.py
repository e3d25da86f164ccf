"""Run evictd's own Mosquitto broker, and generate access lists for any Mosquitto broker."""

from evictd.bus.broker.acl import USERS, access_list, new_password, password_file
from evictd.bus.broker.mosquitto import OwnedBroker, owned_address

__all__ = [
    "USERS",
    "OwnedBroker",
    "access_list",
    "new_password",
    "owned_address",
    "password_file",
]
