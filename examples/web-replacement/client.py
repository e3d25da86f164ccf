"""Send requests through the proxy without retrying, and print the totals about once a second."""

import json
import time
from collections import Counter
from http.client import HTTPException
from urllib.request import urlopen

REQUESTS_PER_SECOND = 20


def send_request() -> str:
    """Return the name of the server that answered, or `failed`."""
    try:
        with urlopen("http://proxy/", timeout=5) as response:
            return str(response.read().decode())
    except OSError, HTTPException:
        return "failed"


def main() -> None:
    totals = Counter(blue=0, green=0, failed=0)
    while True:
        for _ in range(REQUESTS_PER_SECOND):
            totals[send_request()] += 1
            time.sleep(1 / REQUESTS_PER_SECOND)
        print(json.dumps(totals), flush=True)


if __name__ == "__main__":
    main()
