"""Detects credentials in strings that are not entirely secret, such as a URL, a service tag or a message.

Output and `redact` both use `FORMS`. Each form is applied to the result of those before it. Add a new form at the end:
then text that an earlier release masked or redacted can be brought up to date, and its replacements stay the same.

Each expression takes linear time for any input.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import TypeAlias

#: A function that returns the replacement of a secret. None: secrets are shown.
Mask: TypeAlias = Callable[[bytes], str] | None
#: What such a function returns.
MASKED = re.compile(r"masked:[0-9a-f]{12}")


@dataclass(frozen=True)
class Form:
    """A pattern of credentials."""

    name: str  # what `redact --check` calls it
    expression: str  # the credential is the last group that matched, or else the whole match
    is_guess: bool = False  # whether names and IDs can look the same, so that it only counts in free text
    flags: int = re.ASCII

    @cached_property
    def pattern(self) -> re.Pattern[str]:
        """The compiled expression. Compiling all of them at import would slow down the start of every command."""
        return re.compile(self.expression, self.flags)

    def replace(self, text: str, replacement: Callable[[str], str]) -> str:
        """Return a string with each credential of this form replaced."""

        def replaced(match: re.Match[str]) -> str:
            if match.lastgroup == "harmless":
                return match[0]
            start, end = match.span(match.lastindex or 0)
            return text[match.start() : start] + replacement(text[start:end]) + text[end : match.end()]

        return self.pattern.sub(replaced, text)

    def mask(self, text: str, mask: Callable[[bytes], str]) -> str:
        """Return a string with each credential of this form masked, unless it is a mask already."""

        def replacement(secret: str) -> str:
            if MASKED.fullmatch(secret.rstrip(").,;")):
                return secret
            return mask(secret.encode(errors="replace"))

        return self.replace(text, replacement)


def _credential_form(name: str, *patterns: str, is_guess: bool = False) -> Form:
    return Form(name, "|".join(patterns), is_guess)


_PUBLIC_KEY = r"(?P<harmless>-----BEGIN (?:[A-Z ]{0,20}PUBLIC KEY|CERTIFICATE)-----[^-]*)"
#: The end of a name whose value is a credential. The short words must be whole: `db.pass`, but not `bypass`.
_NAME = (
    r"(?:(?i:password|passwd|passphrase|secret|token|credentials?|authorization|cookie"
    r"|(?:api|access|secret|private|auth|license|master|encryption|signing|app)[_.-]?key)"
    r"|(?:(?<![A-Za-z])(?i:pass|pwd?|psk|auth|key|creds)|(?<=[a-z])(?:Pass|Pwd|Auth|Key)))"
)
_PASSWORD_NAME = r"(?i:password|passwd|passphrase|api[_-]?key|authorization|-token|-secret)"
#: Values that enable or disable something, or that refer to a credential elsewhere.
_NO_CREDENTIAL = (
    r"(?!(?i:true|false|none|null|off|on|yes|no|enabled|disabled|required|optional)(?![^\s\"',;)])|\$\{|\{\{)"
)
_SCHEME = r"(?>(?i:bearer|basic|token|digest|apikey|bot) +)?+"
_VALUE = r"(?:\"([^\"\n]{1,500})\"|'([^'\n]{1,500})'|`([^`\n]{1,500})`|([^\s\"'`]{2,}[^\s\"'`,;)]))"
#: Notification services whose URLs have tokens in place of the host and the path.
_NOTIFIERS = (
    "pover|pushover|pbul|pushbullet|tgram|telegram|discord|slack|gotifys?|teams|msteams|ifttt|pagerduty|opsgenie"
)
_URL_START = r"://[^\s\"'`/]{1,300}+(?:/[^\s\"'`/]{0,100}+){0,12}?"

#: `user:password@`, and the values in queries, except for parameters of go-getter without secrets.
URL = Form(
    "URL",
    r"(?<=://)[^/?#\s]+(?=@)"
    r"|(?<=[?&])(?!(?:archive|checksum|depth|filename|ref|region|version)=)[^=&?\s#\"']+=([^&\s#\"']+)",
    flags=re.UNICODE,
)
PASSWORDS = (
    _credential_form("password hash", r"\$(?:2[aby]|5|6|apr1|argon2id?|y)\$[\w./$=,+-]{20,}"),
    _credential_form("password", r"(?i:password|passwd|secret|token|api_?key)=(?!masked:)([^\s\"'$&;,]{6,})"),
)
TOKENS = (
    _credential_form("private key", r"-----BEGIN [A-Z ]{0,40}PRIVATE KEY(?s:.*?-----END|.*)"),
    _credential_form("JSON Web Token", r"(?<![\w-])eyJ[\w-]{8,}\.[\w-]{8,}\.[\w-]*"),
    _credential_form("AWS key", r"\b(?:AKIA|ASIA)[A-Z0-9]{16}\b"),
    _credential_form("GitHub or GitLab token", r"\b(?:gh[oprsu]_|github_pat_|glpat-)[\w-]{20,}"),
    _credential_form("Google API key", r"\bAIza[\w-]{35,}"),
    _credential_form("Slack token", r"\bxox[a-z]-[\w-]{10,}|hooks\.slack\.com/services/[\w/]+"),
    _credential_form("Stripe key", r"\b[rs]k_live_\w{16,}"),
    _credential_form("Vault token", r"\b(?:hv[brs]\.[\w-]{20,}|s\.[A-Za-z0-9]{24}\b)"),
)
RANDOM = (
    _credential_form(
        "random text",
        _PUBLIC_KEY,
        r"(?<![A-Za-z0-9])(?=[a-z0-9]*[A-Z])(?=[A-Z0-9]*[a-z])(?=[A-Za-z]*\d[A-Za-z]*\d)[A-Za-z0-9]{20,}",
        is_guess=True,
    ),
    _credential_form(
        "random digits",
        _PUBLIC_KEY,
        r"(?<![A-Za-z0-9-])(?<!sha256:)(?=\d*[a-f])[0-9a-f]{32,}(?![A-Za-z0-9-])",
        is_guess=True,
    ),
)
SETTINGS = (
    _credential_form(
        "password hash",
        r"\{(?i:S?SHA\d{0,3}|S?MD5|CRYPT|PLAIN)\}([^\s\"',]{6,})",
        r"\$\$?(?:1|2[abxy]?|5|6|7|apr1|argon2i?d?|g?y|scrypt|pbkdf2[\w-]{0,10})\$([\w./$=,+-]{12,})",
    ),
    _credential_form(
        "URL",
        r"://(?!masked:)([^\s:/@\"']{0,100}:(?!\d{1,5}[/?#])[^\s\"']{1,200})@(?=[\w\[$])",  # with `#`, `/` or `?`
        rf"\b(?:{_NOTIFIERS})://([^\s\"'`,]+)",
        # Without a scheme, as in Go's MySQL driver and in images. `redis:7@sha256:…` is a digest.
        r"(?<![^\s\"'=(])(?!masked:|mailto:)([\w.-]{1,100}:(?!//)[^\s\"']{1,200})@"
        r"(?!sha\d{3}:)(?=tcp\(|unix\(|[\w.-]{1,253}+(?::\d|/))",
    ),
    _credential_form(
        "link with a token",
        _URL_START + r"/(?:s|d|fi|share|shared|hooks?|webhooks?(?:/\d{1,30})?|push|ping)/((?=[\w-]*[\dA-Z])[\w-]{10,})",
        _URL_START + r"(?<!allocations)(?<!allocation)(?<!clients)[/#]([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})",
        r"/bot(\d{5,12}:[\w-]{20,})",
    ),
    _credential_form(
        "password",
        rf"{_NAME}[\"']?(?: = |=){_NO_CREDENTIAL}{_SCHEME}{_VALUE}",
        rf"{_NAME}[\"'] ?: ?[\"']{_NO_CREDENTIAL}{_SCHEME}([^\"'\n]{{1,500}})",  # JSON
        rf"(?<![\w-])--?[\w-]{{0,30}}?{_NAME} (?!-){_NO_CREDENTIAL}{_VALUE}",  # an option of a command
        r"(?<![\w-])(?:-u|--user)[ =][\"']?[\w.@-]{1,100}:(?!\d+\b)([^\s\"']+)",
        rf"{_NAME}[`\"'], ?[`\"']{_SCHEME}([^`\"'\n]{{1,500}})",  # Traefik's Header(`X-Api-Key`, `…`)
        r"\b(?:Bearer|Basic) +(?=[\w.~+/=-]{1,100}[\dA-Z=])([\w.~+/=-]{8,})(?!:)",
        r"(?i:(?:basic|digest)_?auth\.users)=([^\s\"']+)",
    ),
    _credential_form(
        "password",
        rf"(?<!/){_PASSWORD_NAME}: ?{_NO_CREDENTIAL}{_SCHEME}{_VALUE}",
        # Errors continue with words or a path after the colon: `failed to renew token: permission denied`.
        rf"{_NAME}(?:: | is )(?!masked:)(?=[\w+=!-]{{0,100}}\d)([\w+=!-]{{6,}}+)(?![/:]|\.\w)",
        is_guess=True,
    ),
)
#: The name of a password among the options of a mount. Its value is neither empty nor a variable.
_OPTION = r"(?i:password2?|passwd|pass|secret)=(?!: [^:]{0,100}$|\$\{[\w.]{1,100}\}(?![^\s,:\"]))"
#: A failed mount quotes its options without escaping them: `data: username=a,password=it's me,domain=b: no such file`.
#: So the password may reach up to the last option, or to the colon before the cause. An earlier form may have masked
#: these, and then that mask is the end.
MOUNT_OPTIONS = _credential_form(
    "password",
    rf"(?:(?:,|\bdata: |-o |\bo=){_OPTION}|(?<![\w-]){_OPTION}(?=.{{1,200}},\w{{1,30}}=))"
    rf"(.{{0,500}}(?::(?= )|(?:,\w{{1,30}}=|{MASKED.pattern})[^\s\"]*)|[^\s,:].{{0,500}})",
    is_guess=True,
)
#: All forms, in the order in which output masks them.
FORMS = (URL, *PASSWORDS, *TOKENS, *SETTINGS, *RANDOM, MOUNT_OPTIONS)

#: Text without a match has no credential, other than a guessed one. RE2 understands the pattern too.
#: A dot or a space alone is no hint, because every allocation name has a dot and every message has a space.
HINT = (
    r"[=:$?{_]|[`\"'],|(?:^|[^A-Za-z0-9-])-|BEGIN |Bearer |Basic | is "
    r"|eyJ|AKIA|ASIA|AIza|glpat-|xox|slack\.com|hv[brs]\.|s\.[A-Za-z0-9]{24}"
)
_HINT = re.compile(HINT)
_HINT_OF_GUESS = re.compile(HINT + r"|[A-Za-z0-9]{20}")
_SECRET_NAME = re.compile(rf"{_NAME}(?:s|[_.-]?(?i:id|hash|b64|base64|value))?$|(?i:passw|secret|token|webhook|dsn$)")
MAX_CACHED = 2_000  # characters of a string whose result is cached


def names_credential(name: str) -> bool:
    """Whether the name of a setting indicates that its value is a credential, as `db_password` does."""
    return _SECRET_NAME.search(name) is not None


def mask_credentials(text: str, mask: Mask, *, free_text: bool = False) -> str:
    """Return a string with its credentials masked. In free text, any random-looking string counts as one.

    Mask a string before you truncate or split it: a partial credential can't be detected.
    """
    if mask is None or not (_HINT_OF_GUESS if free_text else _HINT).search(text):
        return text
    if len(text) > MAX_CACHED:
        return _mask_text.__wrapped__(text, mask, free_text)
    return _mask_text(text, mask, free_text)


@lru_cache(maxsize=20_000)  # most strings occur in many records
def _mask_text(text: str, mask: Callable[[bytes], str], free_text: bool) -> str:
    for form in FORMS:
        if free_text or not form.is_guess:
            text = form.mask(text, mask)
    return text
