"""Remove credentials from text before it is printed, logged or recorded.

Use `redact_url` for a value that is meant to be a URL, however malformed, and `redact` for free
text. Neither uses a URL parser: an unescaped `/`, `?` or `#` in a password makes a parser report
part of the password as the host or path.
"""

import re
from collections.abc import Sequence

REDACTED = "(not shown)"

_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+.-]{0,31}://")
_URL_IN_TEXT = re.compile(rf"{_SCHEME.pattern}(?:{re.escape(REDACTED)}|\S)+")
_QUOTED_URL = re.compile(rf"""(['"])[^'"]{{0,64}}?({_SCHEME.pattern}).*\1""")
_PASSWORD_AS_PORT = re.compile(r"^([^:/\[]*:)(?!(?:[0-9]*|port)\W*(?:/|$)).+", re.IGNORECASE)
"""`user:password` without `@host`, as left by a shell or by a YAML comment in the password."""
_PATH_TOKEN = re.compile(r"(?<=/)(?=[^/]*[0-9A-Z])[^/]{20,}")
"""A generated path segment. Slack, Discord and similar webhooks carry their secret there."""
_SECRET_NAME = r"(?:password|passwd|pwd|secret|token|api[-_]?key)"  # noqa: S105 - a pattern
_SECRET_OPTION = re.compile(rf"--[\w-]{{0,32}}{_SECRET_NAME}", re.IGNORECASE)
_NAMED_SECRET = re.compile(
    rf"({_SECRET_NAME}[=:]|{_SECRET_OPTION.pattern} +|\bx-[\w-]{{0,32}}{_SECRET_NAME}: *"
    r"|authorization: *(?:(?:basic|bearer|token) +)?)"
    rf"""(?:{re.escape(REDACTED)}|"[^"]*"|'[^']*'|[^\s"']+)""",
    re.IGNORECASE,
)


def redact_url(url: str) -> str:
    """Hide everything before the last `@`, query values, the fragment and tokens in the path."""
    match = _SCHEME.match(url)
    scheme = match[0] if match else ""
    if scheme == "unix://":
        return url
    login, at, rest = url.removeprefix(scheme).rpartition("@")
    if "?" in login or "#" in login:
        # The text after the `@` may be the host, or the rest of a secret query.
        return scheme + REDACTED
    rest, _, fragment = rest.partition("#")
    location, _, query = rest.partition("?")
    if scheme and not at:
        location = _PASSWORD_AS_PORT.sub(rf"\1{REDACTED}", location)
    return "".join(
        (
            scheme,
            f"{REDACTED}@" if at else "",
            _PATH_TOKEN.sub(REDACTED, location) if scheme else location,
            "?" + "&".join(map(_redact_parameter, query.split("&"))) if query else "",
            f"#{REDACTED}" if fragment else "",
        )
    )


def redact(text: str) -> str:
    """Hide credentials in the URLs of a text, and named ones such as `password=...`."""
    return _NAMED_SECRET.sub(rf"\1{REDACTED}", _URL_IN_TEXT.sub(_redact_match, text))


def redact_quoted_urls(text: str) -> str:
    """Hide all but the scheme of each URL in quotes."""
    return _QUOTED_URL.sub(rf"\1\2{REDACTED}\1", text)


def redact_arguments(arguments: Sequence[str]) -> list[str]:
    """Hide credentials in a command line, including the argument after `--password`."""
    return [
        REDACTED
        if _SECRET_OPTION.fullmatch(previous) or (previous in ("-u", "--user") and ":" in argument)
        else (redact_url if _SCHEME.match(argument) else redact)(argument)
        for previous, argument in zip(("", *arguments), arguments, strict=False)
    ]


def ambiguous_login_problem(url: str) -> str | None:
    """Explain why a parser would take part of the URL's login for its host, or return None."""
    login = url.partition("://")[2].rpartition("@")[0]
    authority, *rest = re.split(r"[/?#\[\]]", login, maxsplit=1)
    # Without a colon there is no password, and HTTP allows an `@` in the path and the query.
    is_http_resource = url.startswith("http") and ":" not in authority and "#" not in login
    if not rest or is_http_resource:
        return None
    return (
        "is ambiguous: percent-encode special characters in the user name and password "
        "(/ as %2F, ? as %3F, # as %23, [ as %5B, ] as %5D), and any other @ as %40"
    )


def _redact_parameter(parameter: str) -> str:
    name, _, value = parameter.partition("=")
    return f"{name}={REDACTED}" if value.strip("=") else REDACTED


def _redact_match(match: re.Match[str]) -> str:
    """Redact one URL and keep the punctuation of the sentence around it."""
    url = match[0].rstrip("'\",.:;?")
    return redact_url(url) + match[0][len(url) :]
