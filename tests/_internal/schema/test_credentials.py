"""Credentials in ordinary text are masked and redacted alike, and the text around them stays."""

import random

import pytest

from snapkit._internal.schema.codec import to_json
from snapkit._internal.schema.credentials import _mask_text, mask_credentials
from snapkit._internal.schema.masking import MetadataShown, paths_read
from snapkit._internal.schema.types import Type
from snapkit.investigate.redact.forms import secrets_by_form
from snapkit.investigate.redact.pseudonyms import Pseudonyms
from snapkit.snapshot.secrets import masker

MASK = masker("key")
CREDENTIALS = [
    "https://bot:FAKEpw@ci.example/run?token=FAKEtok",
    "https://ci:a#bFAKE@git.example/x",
    "https://ci:a/bFAKE@git.example/x",
    "https://ci:a?bFAKE@git.example/x",
    "mqtt://bob:p@FAKErest@broker.example",
    "redis://:FAKEpw@cache:6379",
    "app:FAKEpw@tcp(db:3306)/shop",
    "pover://user@FAKEtoken",
    "tgram://1234:FAKEtoken/99",
    "https://cloud.example/s/FAKEabcdef12/download",
    "https://discord.com/api/webhooks/1234/FAKE-abc_defgh",
    "a.headers.customrequestheaders.Authorization=Bearer FAKEbearer",
    "a.headers.customrequestheaders.Authorization=Basic FAKEW46YXJp",
    "a.headers.customrequestheaders.X-Api-Key=FAKE01",
    "a.rule=Host(`a.example`) && Header(`X-Auth-Token`, `FAKEheader`)",
    "Header(`X-Api-Key`,`FAKEheader`)",
    "a.basicauth.users=admin:{SHA}FAKEv3Emv9w455afmEAFbpD2fay=",
    "a.basicauth.users=admin:$$apr1$$FAKEsalt$$IgXLP6ewTrSuBkTrqE8wj/",
    "a.digestauth.users=admin:realm:FAKE88e7",
    "homepage.widget.key=FAKEe5",
    "minio.secret_key=FAKEtelul20",
    "db.pass=FAKElras67",
    "auth=FAKEabc",
    "password=ab$FAKE",
    "password=abcdefgh,FAKE",
    'password="two FAKE words"',
    "Server=db;Pwd=FAKEpw;",
    '{"clientSecret": "FAKE json"}',
    "Login with password: FAKEpw",
    "X-Vault-Token: FAKEpw",
    "run --db-password FAKEpw --verbose",
    "curl -u bob:FAKEpw https://a.example",
    "use ghp_FAKEabcdefghijklmnopqrstuvwxyz",
    "FAKEq8Zr2Lm9Xw4Tb7Nc1Vd5",
]
ORDINARY = [
    "traefik.http.routers.web.rule=Host(`shop.example`) && PathPrefix(`/auth`)",
    "traefik.http.routers.web.middlewares=auth@file",
    "traefik.http.middlewares.a.forwardauth.address=http://auth:9091/api/verify",
    "auth=false",
    "bypass=cache",
    "token=${NOMAD_META_token}",
    "Vault: failed to derive token: permission denied",
    "missing secret: kv2/data/app",
    "https://registry.example:5000/@scope/package",
    "git@github.com:hashicorp/nomad.git",
    "redis:7@sha256:" + "0123abcd" * 8,
    "Basic authentication is off",
    "oidc:alice@example.com",
    "username=svc,password=${SHARE},domain=corp",
    "data: username=svc,password=: permission denied",
    "mode=fast,bypass=cache: done",
]


@pytest.mark.parametrize("text", CREDENTIALS)
def test_output_and_redact_recognise_the_same_credentials(text):
    masked = mask_credentials(text, MASK, free_text=True)
    assert "FAKE" not in masked
    assert mask_credentials(masked, MASK, free_text=True) == masked
    redacted = Pseudonyms(b"key").url(text.encode()).decode()
    assert "FAKE" not in redacted
    assert secrets_by_form(text)
    assert secrets_by_form(redacted) == ()


@pytest.mark.parametrize("text", ORDINARY)
def test_ordinary_text_stays(text):
    assert mask_credentials(text, MASK, free_text=True) == text
    assert secrets_by_form(text) == ()


@pytest.mark.runs("always", cases=1)
@pytest.mark.parametrize(
    "password",
    [
        "Z'Z",
        "Z",
        'ZZ"Z Z',
        "ZZZZZZZ ZZZ ZZ",
        "Z,Z Z",
        " Z",
        "Z: Z",
        "Z Z&Z=Z",
        "Z,Z=Z Z",
        "$Z Z",
        "Z Z==",
        "${Z Z",
        "'Z' Z",
    ],
)
@pytest.mark.parametrize(
    "options", ["user=svc,password={},domain=corp", "password={},user=svc", "user=svc,pass={}", "password={}"]
)
def test_the_password_in_a_mount_error_is_hidden_whatever_it_contains(options, password):
    text = f"failed to mount local volume: mount //nas/a:/data, data: {options.format(password)}: permission denied"
    masked = mask_credentials(text, MASK, free_text=True)
    redacted = Pseudonyms(b"key").url(text.encode()).decode()
    for hidden in (masked, redacted):
        assert "Z" not in hidden
        assert hidden.endswith(" permission denied")
    assert mask_credentials(masked, MASK, free_text=True) == masked
    assert secrets_by_form(text)
    assert secrets_by_form(redacted) == ()


def task(mask=MASK, **fields):
    return to_json({name.encode(): value for name, value in fields.items()}, Type("struct", struct="Task"), mask)


def test_the_image_the_command_and_the_ports_of_a_task_are_shown():
    image = "registry.example/auth:" + "0123abcd" * 5
    config = {b"image": image.encode(), b"command": b"/bin/web", b"ports": [b"http"], b"args": [b"x"]}
    shown = {"image": image, "command": "/bin/web", "ports": ["http"], "args": [MASK(b"x")]}
    assert task(Config=config)["Config"] == shown
    assert task(Config={b"auth": {b"image": b"x"}}, Env={b"image": b"x"}) == {
        "Config": {"auth": {"image": MASK(b"x")}},
        "Env": {"image": MASK(b"x")},
    }


def test_credentials_in_an_image_and_the_options_of_a_command_are_masked():
    image, command = b"bob:FAKE@registry.example/web:1", b"mysql -uroot -pFAKE"
    shown = {"image": f"{MASK(image)}@registry.example/web:1", "command": f"mysql {MASK(command)}"}
    assert task(Config={b"image": image, b"command": command})["Config"] == shown


def test_a_template_shows_only_the_paths_that_its_actions_read():
    template = b"""secret "FAKE"; {{ with nomadVar "nomad/jobs/web" }}{{ .secret "FAKE" }}{{ end }} secret "FAKE"
    {{/* secret "FAKE" }} */}} {{- with secret `pki/issue` "password=FAKE" -}} {{ print "}} secret " "FAKE" }}
    {{ secret "FAKE" """
    [shown] = task(Templates=[{b"EmbeddedTmpl": template}])["Templates"]
    assert shown["EmbeddedTmpl"] == f'{MASK(template)} (nomadVar "nomad/jobs/web", secret "pki/issue")'
    assert list(paths_read('{{ secret "a" }} [[ secret "b" ]]', "[[", "]]")) == [("secret", "b")]


def test_metadata_can_be_shown_without_secrets():
    meta = {b"rack": b"r2", b"db_password": b"FAKE", b"repo": b"https://a:FAKE@git.example"}
    shown = task(MetadataShown(MASK), Meta=meta, Env={b"rack": b"r2"})
    assert shown["Meta"] == {
        "rack": "r2",
        "db_password": MASK(b"FAKE"),
        "repo": f"https://{MASK(b'a:FAKE')}@git.example",
    }
    assert shown["Env"] == task(Meta={b"rack": b"r2"})["Meta"] == {"rack": MASK(b"r2")}


def test_the_hint_misses_no_credential():
    """Text without a hint is not searched. These words make up the forms that need no `=`, `:` or `_`."""
    words = ["password", "key", "Bearer", "Basic", "is", "-----BEGIN", "PRIVATE KEY", "hunter22X", "x", "é", "-u", "--"]
    separators = [" ", " ", " ", "", "-", ".", ",", "`", '"', "',"]
    chooser = random.Random(0)
    with_credentials = 0
    for _ in range(20_000):
        text = "".join(chooser.choice(words) + chooser.choice(separators) for _ in range(4))
        expected = _mask_text.__wrapped__(text, MASK, True)
        assert mask_credentials(text, MASK, free_text=True) == expected
        with_credentials += expected != text
    assert with_credentials > 200
