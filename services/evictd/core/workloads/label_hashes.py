"""Replace the values of other tools' container labels with keyed hashes, and match those.

Such labels can hold tokens and passwords. A hash has the form `hmac:KEY:DIGEST`. Each container has
its own key, so equal values cannot be recognized or looked up in a table. The key is public because
every reader evaluates selectors, also on a fleet's central broker.
"""

import hmac
import re
from collections.abc import Mapping

from evictd.core.workloads.label_values import NEAR_PREFIX

IDENTIFYING_LABEL = re.compile(
    r"com\.docker\.compose\.(project|service|container-number|oneoff|hook|version|depends_on)|"
    r"com\.docker\.(stack\.namespace|job\.(id|run-id)|swarm\.(node|service|task)\.(id|name))|"
    r"io\.kubernetes\.(pod|container)\.(name|namespace|uid)|PODMAN_SYSTEMD_UNIT|"
    r"coolify\.(managed|type)|service|role|destination"
)
"""The labels by which Compose, Swarm, a kubelet, Podman, Coolify and Kamal name a workload."""
KEY_LENGTH = 12
DIGEST_LENGTH = 16
HASHED_VALUE = re.compile(rf"hmac:(\w{{0,{KEY_LENGTH}}}):[0-9a-f]{{{DIGEST_LENGTH}}}")


def hash_labels(labels: Mapping[str, str], container_id: str) -> dict[str, str]:
    """Return a container's labels as they may be published. Repeating this changes nothing."""
    key = re.sub(r"\W", "", container_id)[:KEY_LENGTH]
    return {
        name: value if _is_publishable(name, value) else _hash(key, name, value)
        for name, value in labels.items()
    }


def has_labels(labels: Mapping[str, str], required: Mapping[str, str]) -> bool:
    """Whether published labels have all of the required values, in clear text or as a hash."""
    return all(_has_label(labels, name, value) for name, value in required.items())


def _has_label(labels: Mapping[str, str], name: str, value: str) -> bool:
    published = labels.get(name)
    if published is not None and (hashed := HASHED_VALUE.fullmatch(published)):
        return published in (value, _hash(hashed[1], name, value))
    return published == value


def _is_publishable(name: str, value: str) -> bool:
    is_read = NEAR_PREFIX.match(name) or IDENTIFYING_LABEL.fullmatch(name)
    return bool(is_read or HASHED_VALUE.fullmatch(value))


def _hash(key: str, name: str, value: str) -> str:
    message = f"{name}={value}".encode(errors="surrogatepass")
    return f"hmac:{key}:{hmac.digest(key.encode(), message, 'sha256').hex()[:DIGEST_LENGTH]}"
