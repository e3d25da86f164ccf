"""Deploy a Kamal service on the engine double."""

WEB, OLD, NEW = "_/shop-web", "shop-web-release-db", "shop-web-9e20c4a"


def deploy(double, name, role="web", destination=""):
    labels = {"service": "shop", "role": role, "destination": destination}
    present = {key: value for key, value in labels.items() if value is not None}
    container = double.add(str(len(double.listing)), name, **present)
    double.listing.insert(0, double.listing.pop())  # The engine lists the newest first.
    return container
